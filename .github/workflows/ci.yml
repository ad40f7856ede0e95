name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The nightly run and a manual run include the whole long tier.
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    # The image comes with Python 3.12, Docker, Compose and Chromium.
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      # With an explicit image, scripts/build-images fails instead of substituting the embedded proxy.
      TOXIPROXY_IMAGE: ghcr.io/shopify/toxiproxy:2.12.0
      TOXIPROXY_URL: http://127.0.0.1:8474
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      # Replicas get network namespaces, and one test creates them as an ordinary user. Ubuntu 24.04 forbids that by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0

      # The tests' proxies connect to services on the loopback address, so this server needs the host's network.
      - name: Start Toxiproxy
        run: |
          docker run --detach --network host "$TOXIPROXY_IMAGE" -host=127.0.0.1
          curl --fail --silent --show-error --retry 10 --retry-connrefused --retry-delay 1 "$TOXIPROXY_URL/version"

      # .ci/run installs the systems under test, such as etcd and PostgreSQL, only if it runs as root. sudo drops the
      # variables that it is not told to preserve.
      - name: Lint and test
        env:
          OPTION: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--all' || '' }}
        run: sudo --set-home --preserve-env=TOXIPROXY_IMAGE,TOXIPROXY_URL .ci/run ${OPTION:+"$OPTION"}
