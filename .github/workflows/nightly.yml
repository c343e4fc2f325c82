name: Nightly

on:
  schedule:
    - cron: "17 2 * * 1-6"
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        env:
          WHICH: ${{ github.event.schedule == '17 2 * * 1-6' && 'daily' || 'all' }}
        run: echo "parts=$(.ci/full --list "$WHICH" | jq -cRn '[inputs]')" >>"$GITHUB_OUTPUT"

  full:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 250
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade check builds the last release.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/as-root
        with:
          command: .ci/full ${{ matrix.part }}
