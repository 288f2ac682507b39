"""Hooks of MkDocs that make a site of docs/ as it is.

The navigation follows the tables of docs/README.md. Files outside docs/ that a page links to become
pages below repository/, and the generated references are below api/.
"""

import json
import os
import re
import textwrap
from pathlib import Path

import griffe
import http_pages
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

ROOT = Path(__file__).resolve().parents[2]
STYLE = Path(__file__).with_name("site.css")
SOURCES = (".md", ".py", ".js", ".ts", ".go")  # what the page of a folder lists
FENCE = r"^ *```.*?^ *```"
LINK = r"(?<=\]\()(?![a-z]+:)([^)\s#]+)"  # the path of a relative link
LANGUAGES = {"python": "Python", "ts": "TypeScript", "go": "Go"}
# The weight of a page in the search, by the first prefix that its address has.
WEIGHTS = {
    "guide/": 2,
    "operations/": 2,
    "reference/configuration": 2,  # many pages name a setting, and this one defines it
    "reference/limits": 2,
    "api/": 0.2,
    "internals/": 0.2,
    "repository/clients/clients.mk": 0.05,
    "repository/clients/": 1,
    "repository/": 0.05,
    "": 1,
}


def address(path: Path, docs: Path) -> str:
    """The name of a file or folder of the repository in the site."""
    if path.is_relative_to(docs):
        return str(path.relative_to(docs))
    return f"repository/{path.relative_to(ROOT)}".removesuffix(".md") + ".md"


def as_markdown(path: Path) -> str:
    if path.suffix == ".md":
        # MkDocs finds a title only at the very top, so the anchor of a former title goes below it.
        return re.sub(r"\A((?:<a id=.*\n+)+)(# .*\n\n)", r"\2\1", path.read_text())
    title = f"# {path.relative_to(ROOT)}\n\n"
    if path.is_dir():
        files = (file for file in path.rglob("*") if file.suffix in SOURCES)
        names = sorted(file.relative_to(path) for file in files if "node_modules" not in file.parts)
        return title + "".join(f"- [{name}]({path.name}/{name})\n" for name in names)
    return f"{title}```{path.suffix[1:]}\n{path.read_text()}```\n"


def indent_lists(text: str) -> str:
    """Python-Markdown needs four spaces in a list item, and an empty line after a long item."""

    def indent(item: re.Match[str]) -> str:
        if not item[1]:
            return item[0]
        body = re.sub(rf"\n {{{len(item[1])}}}", "\n    ", item[0])
        return body + "\n" if "\n\n" in body else body

    return re.sub(
        rf"{FENCE}|^(- |\d+\. )[^\n]*(?:\n+  [^\n]*)*", indent, text, flags=re.MULTILINE | re.DOTALL
    )


def language_tabs(text: str) -> str:
    """Examples in different languages that directly follow each other become tabs."""
    example = re.compile(
        rf"^( *)```({'|'.join(LANGUAGES)})\n(?:(?! *```).*\n)* *```\n\n?", re.MULTILINE
    )

    def tabs(run: re.Match[str]) -> str:
        blocks = list(example.finditer(run[0]))
        if len({block[2] for block in blocks}) < len(blocks):
            return run[0]
        return "".join(
            f'{block[1]}=== "{LANGUAGES[block[2]]}"\n\n{textwrap.indent(block[0], "    ")}'
            for block in blocks
        )

    return re.sub(f"(?:{example.pattern}){{2,}}", tabs, text, flags=re.MULTILINE)


def linked_pages(docs: Path) -> dict[str, str]:
    """The text of each page of docs/ and of all that these link to, by address."""
    pages: dict[str, str] = {}
    pending = list(docs.rglob("*.md"))

    def relink(link: re.Match[str]) -> str:
        target = (path.parent / (link[1] or "")).resolve()
        if not link[1] or not target.exists():
            return link[0]  # code, or a broken link, which MkDocs reports
        if not target.is_relative_to(docs):
            pending.append(target)
        return os.path.relpath(address(target, docs), os.path.dirname(name) or ".")

    while pending:
        path = pending.pop()
        if (name := address(path, docs)) not in pages:
            text = re.sub(
                f"{FENCE}|{LINK}", relink, as_markdown(path), flags=re.MULTILINE | re.DOTALL
            )
            pages[name] = language_tabs(indent_lists(text))
    return pages


def python_page() -> str:
    """Classes for threads get their methods at run time, so those of insi.aio stand for both."""
    package = griffe.load("insi", search_paths=[ROOT / "clients/python/src"])
    shared = set(package["aio"].exports) - {"connect"}
    names = [f"aio.{name}" for name in package["aio"].exports]
    names += sorted({str(name) for name in package.exports or ()} - shared - {"aio", "connect"})
    options = "    options: {show_root_heading: true}\n\n"
    return (
        "# Python API\n\nEach class of `insi.aio` has a namesake in `insi`, with the same methods "
        "but without `await`. Begin with the [manual](../repository/clients/python/README.md).\n\n"
    ) + "".join(f"::: insi.{name}\n{options}" for name in ["connect", *names])


def navigation(docs: Path) -> list[object]:
    sections: list[object] = ["README.md"]
    for section in (docs / "README.md").read_text().split("\n## ")[1:]:
        links = re.findall(LINK, "".join(re.findall(r"^\|[^|]*", section, re.MULTILINE)))
        pages = [address((docs / link).resolve(), docs) for link in links]
        sections.append({section.splitlines()[0]: pages})
    return sections


def on_files(files: Files, config: MkDocsConfig) -> Files:
    docs = Path(config.docs_dir).resolve()
    calls = http_pages.pages(json.loads(Path(os.environ["SITE_OPENAPI"]).read_text()))
    pages = linked_pages(docs) | {"api/python.md": python_page()}
    pages |= {f"api/http/{name}": text for name, text in calls.items()}
    typescript = Path(os.environ["SITE_TYPESCRIPT"])
    for path in typescript.rglob("*.md"):
        pages[f"api/typescript/{path.relative_to(typescript)}"] = path.read_text()
    for name, text in pages.items():
        if original := files.get_file_from_path(name):
            files.remove(original)
        weight = next(weight for prefix, weight in WEIGHTS.items() if name.startswith(prefix))
        content = f"---\nsearch: {{boost: {weight}}}\n---\n{text}"
        files.append(File.generated(config, name, content=content))
    files.append(File.generated(config, "site.css", abs_src_path=str(STYLE)))

    libraries = [
        {"Python": "repository/clients/python/README.md"},
        {"Python API": "api/python.md"},
        {"TypeScript": "repository/clients/js/README.md"},
        {"TypeScript API": "api/typescript/README.md"},
        {"Go": "repository/clients/go/README.md"},
    ]
    config.nav = [
        *navigation(docs),
        {"HTTP API": [f"api/http/{name}" for name in calls]},
        {"Libraries": libraries},
    ]
    return files
