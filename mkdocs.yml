site_name: raykube
site_dir: build/site
strict: true
theme: {name: mkdocs, highlightjs: false}
validation: {omitted_files: warn, anchors: warn, unrecognized_links: warn}
markdown_extensions: [pymdownx.superfences, {pymdownx.highlight: {noclasses: true}}, {toc: {permalink: true}}]
hooks: [scripts/site_pages.py]
plugins:
- search
- mkdocstrings:
    handlers:
      python:
        options:
          preload_modules: [actors, cluster]
          show_source: false
          show_root_toc_entry: false
          filters: ["!^_"]
