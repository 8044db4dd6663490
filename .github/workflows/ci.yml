# Runs .ci/run for each change and `make test-long` every week, as root on Debian.
# The tests create namespaces, mounts and control groups, so the container is privileged.
# A skipped test is a failure. If the default runner's kernel lacks a feature listed in docs/develop/testing.md, set the
# repository variable CI_RUNNER to the label of a disposable runner that has it.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    runs-on: ${{ vars.CI_RUNNER || 'ubuntu-latest' }}
    timeout-minutes: 360
    container:
      image: debian:12
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    steps:
      - name: Install Git and make
        run: apt-get update && apt-get install --yes --no-install-recommends bzip2 ca-certificates curl git make
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build the released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: dtolnay/rust-toolchain@master
        with:
          toolchain: "1.100"
          components: clippy, rustfmt
      - name: Cache the programs of the released versions
        uses: actions/cache@v4
        with:
          path: ~/.cache/systole
          # The Makefile lists the releases. An older cache still has most of them.
          key: released-${{ hashFiles('Makefile') }}-${{ github.event_name == 'schedule' && 'all' || 'newest' }}
          restore-keys: released-
      - name: Cache the compiled dependencies
        uses: Swatinem/rust-cache@v2
        with:
          # Only the main branch saves, so that pull requests do not displace its cache.
          save-if: ${{ github.ref == 'refs/heads/main' && github.event_name == 'push' }}
      - name: Install the test dependencies
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          make setup-test-full
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        # Each run simulates seeds that no earlier run had. A repeated attempt keeps its run's number.
        run: |
          first=$((GITHUB_RUN_NUMBER * 1000000))
          echo "To repeat the simulations: make sim SIM_FROM=$first" | tee -a "$GITHUB_STEP_SUMMARY"
          make test-long SIM_FROM="$first"
