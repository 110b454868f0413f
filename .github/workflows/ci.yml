name: CI

on:
  push:
    branches: ["**"] # For a tag, release.yml calls this workflow, which would otherwise run twice.
  pull_request:
  workflow_call:
  # The library relies on internals of pydantic, so a new release of it can break unchanged code.
  # Nothing is cached or locked: every run installs the newest dependencies.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    container:
      # As root on Debian, .ci/run installs mosquitto, nginx and Chromium itself.
      image: python:3.15-bookworm
      # Tests kill processes, whose orphans need an init process to reap them.
      options: --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0 # The compatibility tests run earlier releases from the history.
          persist-credentials: false
      - name: Let root read the history
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install micromamba, which provides Python 3.14 and Node.js 26
        uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: ./.ci/run

  pre-releases:
    if: github.event_name == 'schedule'
    runs-on: ubuntu-latest
    timeout-minutes: 20
    container:
      image: python:3.15-bookworm
      options: --init
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: ./.ci/run -e pre-releases

  macos:
    runs-on: macos-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - run: ./.ci/demo
      - run: ./.ci/run -e quick
