# Publishes the manual of `main` on GitHub Pages. See docs/development/releasing.md for the setting that this needs.
name: site
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: site
jobs:
  publish:
    if: github.event.repository.has_pages
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      # scripts/install-tool installs mdBook with micromamba.
      - uses: mamba-org/setup-micromamba@v3
        with: { init-shell: none }
      - run: scripts/build/site
        env:
          MDBOOK_OUTPUT__HTML__GIT_REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
          # The page for a missing URL needs the site's path to find its style sheets.
          MDBOOK_OUTPUT__HTML__SITE_URL: /${{ github.event.repository.name }}/
      - uses: actions/upload-pages-artifact@v5
        with: { path: target/site }
      - id: deploy
        uses: actions/deploy-pages@v5
