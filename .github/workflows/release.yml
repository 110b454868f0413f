# PyPI trusts this file by its name. "Make a release" in docs/contributing.rst has the set-up.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - name: Check that the tag names this version
        run: |
          version=$(python -c 'import runpy; print(runpy.run_path("tars_settings/version.py")["VERSION"])')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "The tag is '$GITHUB_REF_NAME', but VERSION in tars_settings/version.py is '$version'."
            exit 1
          fi
      - run: ./.ci/dist "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      # Store the files before the demo, so that none of its dependencies can change what is published.
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: dist
          path: dist/
          if-no-files-found: error
      - name: Install the wheel and run its demo
        working-directory: ${{ runner.temp }}
        run: |
          python -m venv demo
          demo/bin/pip install "$GITHUB_WORKSPACE"/dist/*.whl
          demo/bin/tars-settings demo

  test:
    needs: build # Otherwise, the whole suite would run for a wrong tag.
    uses: ./.github/workflows/ci.yml

  # Any step of this job could publish as the project, so it neither checks out nor runs the project's code.
  publish:
    needs: [build, test]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment:
      name: pypi
      url: https://pypi.org/p/tars-settings
    permissions:
      id-token: write # PyPI exchanges this token for the right to upload.
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: dist
          path: dist/
      # PyPA maintains this branch. A fixed commit could refuse the metadata of a later setuptools.
      - uses: pypa/gh-action-pypi-publish@release/v1
