name: CI

on:
  push:
    branches: [main]
  pull_request:
  # The nightly run and a manual run include the whole long tier. The nightly run also ignores constraints.txt, so
  # that it notices when a new version of a dependency breaks something, and shuffles the order of the tests.
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  RASHOMON_UNPINNED: ${{ github.event_name == 'schedule' && '1' || '0' }}
  RASHOMON_SHUFFLE: ${{ github.event_name == 'schedule' && github.run_id || '' }}

jobs:
  fast:
    runs-on: ubuntu-26.04
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.15"] # the oldest and the newest supported version
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
      - run: make test

  test:
    # The image comes with Python 3.14, Docker, Compose and Chromium.
    runs-on: ubuntu-26.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 360 || 30 }}
    env:
      # With an explicit image, scripts/build-images fails instead of substituting the embedded proxy.
      TOXIPROXY_IMAGE: ghcr.io/shopify/toxiproxy:2.13.0
      TOXIPROXY_URL: http://127.0.0.1:8474
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # a test replays the runs of the last release

      # Replicas get network namespaces, and one test creates them as an ordinary user. Ubuntu forbids that by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0

      # The tests' proxies connect to services on the loopback address, so this server needs the host's network.
      - name: Start Toxiproxy
        run: |
          docker run --detach --network host "$TOXIPROXY_IMAGE" -host=127.0.0.1
          curl --fail --silent --show-error --retry 10 --retry-connrefused --retry-delay 1 "$TOXIPROXY_URL/version"

      # .ci/run installs missing programs only if it runs as root. sudo drops the variables that it is not told to preserve.
      - name: Lint and test
        env:
          OPTION: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '--all' || '' }}
        run: >-
          sudo --set-home --preserve-env=RASHOMON_SHUFFLE,RASHOMON_UNPINNED,TOXIPROXY_IMAGE,TOXIPROXY_URL
          .ci/run ${OPTION:+"$OPTION"}

      # The results of many runs show how often each test fails.
      - name: Keep the JUnit files
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: junit-${{ github.run_attempt }}
          path: .ci/junit/
          include-hidden-files: true
