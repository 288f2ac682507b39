# `make site` runs MkDocs with this file. pages.py adds the navigation and the generated pages.
site_name: INSI
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false # so any server of files will do
hooks: [pages.py]

strict: true
validation:
  links: {anchors: warn, absolute_links: warn, unrecognized_links: warn}
  nav: {omitted_files: warn}
not_in_nav: |
  /repository/
  /api/typescript/

theme:
  name: material
  font: false # it would come from another host
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - sane_lists
  - toc: # with GitHub's anchors, which the pages use
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../../clients/python/src]
          options:
            filters: ["!^_"]
            inherited_members: true
            members_order: source
            show_bases: false
            show_if_no_docstring: true
            show_signature_annotations: true
            show_source: false
            separate_signature: true
            show_attribute_values: false
