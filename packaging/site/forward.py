"""A hook of MkDocs that forwards a link to a section that has moved, as in runbook.html#no-leader.

The old page keeps the anchor, directly before the link to the section's new place.
"""

import re

FORWARD = """<script>
{
  const link = document.getElementById(location.hash.slice(1))?.nextElementSibling;
  if (link?.href) location.replace(link.href);
}
</script>"""


def on_page_content(html: str, **_: object) -> str:
    return html + FORWARD if re.search(r'<a id="[\w-]+"></a><a href=', html) else html
