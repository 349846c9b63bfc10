# Run e2e/site/build. hooks.py adds the navigation, and renders the pages.
site_name: TimCluster
docs_dir: ../../docs
hooks: [hooks.py]
validation:
  omitted_files: ignore # pages.py reports them, with a remedy.
theme:
  name: material
  font: false # The default fonts come from Google.
  icon:
    logo: material/forum
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
plugins:
  - search:
      # Also splits configuration keys, paths and error codes, so that each part finds them.
      separator: '[\s,:;!?=\[\]{}()"/.|-]+'
  - offline
extra:
  generator: false
  # Lets the search run from file:// URLs. Without this entry, the offline plugin loads it from a CDN.
  polyfills: [assets/iframe-worker/index.js]
extra_css: [assets/site.css]
