name: Release check
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  stage:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        # The other stages need upstream's executables, or an idle host.
        stage: [tests, seeds, planted, profiles, oldest, newest, install, upgrades]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # Upgrade tests check out earlier releases.
          persist-credentials: false
      - run: .github/debian scripts/release-check "$STAGE" --first-seed "${GITHUB_RUN_ID}000"
        env:
          STAGE: ${{ matrix.stage }}
          PYTHON_VERSION: ${{ matrix.stage == 'oldest' && '3.11' || '' }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: ${{ matrix.stage }}
          path: .release
          include-hidden-files: true
