# Publishes a release for a tag such as v1.2.3, with its section of the change log as the notes.
name: Release

on:
  push:
    tags: ['v[0-9]+.*']

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with:
      level: full

  publish:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag names the version in package.json
        run: test "$GITHUB_REF_NAME" = "v$(jq --raw-output .version package.json)"
      - run: npm run release
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      # Links in the change log are relative to src, so make them point into the tagged tree.
      - name: Take the notes from the change log
        run: |
          source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/src
          awk -v heading="## ${GITHUB_REF_NAME#v}" '/^## / { inside = $0 == heading; next } inside' src/CHANGELOG.md |
            sed -E "s|\]\(([^):]+)\)|]($source/\1)|g" >"$RUNNER_TEMP/notes.md"
      - name: Publish the release
        run: gh release create "$GITHUB_REF_NAME" release/* --verify-tag --notes-file "$RUNNER_TEMP/notes.md"
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
