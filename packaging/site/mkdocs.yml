# `make site` runs MkDocs with this file. pages.py adds the navigation and the generated pages.
#
# Material for MkDocs gets fixes until May 2027. Its successor, Zensical 0.1.6, builds these pages
# if a script writes them to a folder first, because it runs no hooks. But it ignores a page's
# `search.boost`, so its search cannot rank the guide above the generated references.
site_name: INSI
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false # so any server of files will do
hooks: [pages.py, forward.py]
extra_css: [site.css]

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
  features: [content.code.copy, content.tabs.link, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default}
    - {media: "(prefers-color-scheme: dark)", scheme: slate}

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed: {alternate_style: true}
  - sane_lists
  - toc: # with GitHub's anchors, which the pages use
      permalink: true
      toc_depth: 3
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

plugins:
  - search:
      # Punctuation ends a word, so that "maxBytes" finds cache.maxBytes. 0.9.0 stays one word.
      # The small words of a question are dropped, or "a" would match all words that begin with it.
      separator: '[\s\-,:;!?=()\[\]"/]+|\.(?!\d)|\b(?:an?|the|to|in|is|of|on|do|[Ii]|[Hh]ow|[Ww]hat)\b'
      fields:
        title: {boost: 20.0} # with the default, one word in a heading beats all words in a text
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
