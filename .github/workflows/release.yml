# CONTRIBUTING.md lists the repository's settings that this needs.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    uses: ./.github/workflows/check.yml

  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - run: .ci/release notes "$GITHUB_REF_NAME"
        if: github.event_name == 'push'
      - uses: ./.github/actions/as-root
        with:
          command: source .ci/setup && install_compilers && debian mesa-vulkan-drivers && .ci/release build dist
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.runner }}
          path: dist

  github:
    needs: [check, build]
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v6
        with:
          path: dist
          merge-multiple: true
      - run: .ci/release publish dist "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}

  pypi:
    needs: github
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          path: dist
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: dist/wheels

  image:
    needs: github
    if: vars.IMAGE != ''
    runs-on: ubuntu-24.04
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v6
        with:
          path: dist
          merge-multiple: true
      - run: |
          docker login "${IMAGE%%/*}" --username "$ACCOUNT" --password-stdin <<<"$TOKEN"
          .ci/release push dist "$IMAGE"
        env:
          IMAGE: ${{ vars.IMAGE }}
          ACCOUNT: ${{ vars.IMAGE_USER || github.actor }}
          TOKEN: ${{ secrets.IMAGE_TOKEN || github.token }}
