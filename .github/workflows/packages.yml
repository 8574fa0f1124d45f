name: Packages

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # a release uses nothing that another run has built
      - name: Compare the tag with the file VERSION
        run: |
          version=$(scripts/version.sh)
          if [[ $GITHUB_REF_NAME != "v$version" ]]; then
            echo "::error::This commit is $version. Move the tag to the release's commit."
            exit 1
          fi
      # setup-go sets GOTOOLCHAIN, which would override the Makefile's patched Go.
      - run: env -u GOTOOLCHAIN make vulncheck checksums
      - uses: actions/upload-artifact@v6
        with:
          name: packages
          path: |
            dist/*.deb
            dist/*.rpm
            dist/SHA256SUMS
          if-no-files-found: error

  # This job is separate, so that no code of the build runs with permission to write.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          changelog=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" \
            --notes "See the [changelog]($changelog)." ./*
