# Publishes docs/ to GitHub Pages. In the repository's settings, the source of Pages must be "GitHub Actions".
name: manual
on:
  push:
  workflow_dispatch:
permissions:
  contents: read
env:
  MDBOOK_VERSION: "0.5.4"
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - id: cache
        uses: actions/cache@v6
        with:
          path: ~/.cargo/bin/mdbook
          key: mdbook-${{ env.MDBOOK_VERSION }}
      - if: steps.cache.outputs.cache-hit != 'true'
        run: cargo install --locked mdbook --version "$MDBOOK_VERSION"
      - name: Point links to sources and examples at the repository
        run: |
          files=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_SHA
          sed -i -e "s#](\.\./\.\./#]($files/#g" -e "s#](\.\./examples/#]($files/docs/examples/#g" docs/*/*.md
      - run: mdbook build docs
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/manual

  publish:
    if: github.ref_name == github.event.repository.default_branch
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - id: deploy
        uses: actions/deploy-pages@v5
