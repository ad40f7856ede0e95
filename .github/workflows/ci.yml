name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    # The image comes with Python 3.12, Docker, Compose and Chromium.
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      # Replicas get network namespaces, and one test creates them as an ordinary user. Ubuntu 24.04 forbids that by default.
      - name: Allow unprivileged user namespaces
        run: sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0

      # .ci/run installs the systems under test, such as etcd and PostgreSQL, only if it runs as root.
      - name: Lint and test
        run: sudo --set-home .ci/run
