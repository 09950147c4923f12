# The configuration of `make site`. hooks.py collects the pages, and takes the navigation from docs/README.md.
site_name: weir
site_description: The manual of weir, a load balancer that runs nginx configurations as a cluster
site_url: !ENV [SITE_URL, ""] # only 404.html and the sitemap need it
docs_dir: ..
site_dir: ../../bin/site
strict: true
use_directory_urls: false # so that the site works without a web server
hooks: [hooks.py]

# The built-in search needs a web server, and ranks differently from `weir help`. theme/search.js replaces it.
plugins: []
extra_javascript: [search.js]
extra_css: [site.css]
extra:
  generator: false

theme:
  name: material
  custom_dir: theme
  font: false # web fonts would come from another host
  logo: images/icon.svg
  favicon: images/icon.svg
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: black
      toggle: {icon: material/weather-night, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: black
      toggle: {icon: material/weather-sunny, name: Switch to light mode}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists
  - toc: {permalink: true, toc_depth: 3}
