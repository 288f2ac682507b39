"""A hook of MkDocs that forwards a link such as runbook.html#no-leader to its chapter.

Alerts link to the first page, where each anchor directly precedes the link to its section.
"""

from mkdocs.structure.pages import Page

FORWARD = """<script>
{
  const link = document.getElementById(location.hash.slice(1))?.nextElementSibling;
  if (link?.href) location.replace(link.href);
}
</script>"""


def on_page_content(html: str, page: Page, **_: object) -> str:
    return html + FORWARD if page.file.src_uri == "operations/runbook.md" else html
