"""Reads the repository's Markdown as GitHub does, and finds the site's pages and navigation."""

import posixpath
import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt
from markdown_it.token import Token

# The parser of MkDocs is not CommonMark: it would turn a list that follows a line of text into one paragraph.
PARSER = MarkdownIt("commonmark").enable(["table", "strikethrough"])

# Each index is a tab of the site.
INDEXES = {"Manual": "docs/README.md", "Protocols": "docs/protocols.md", "Internals": "docs/internals.md"}

IMAGES = (".png", ".svg")

Navigation = list[dict[str, "str | Navigation"]]


@dataclass
class Document:
    """A page of the site. A file that is not Markdown becomes a code block, and a directory a list of its files."""

    path: str
    text: str
    tokens: list[Token]
    anchors: list[str]

    @property
    def uri(self) -> str:
        return site_uri(self.path)

    def inline(self) -> Iterator[Token]:
        for token in self.tokens:
            yield from token.children or []

    def links(self) -> Iterator[tuple[Token, str]]:
        """Yields each link and image, with the name of the attribute that holds its URL."""
        for token in self.inline():
            if token.type in ("link_open", "image"):
                yield token, "src" if token.type == "image" else "href"


def site_uri(path: str) -> str:
    """Maps a path in the repository to one below the site's sources."""
    if path.startswith("docs/") and path.endswith((".md", ".json", *IMAGES)):
        return path.removeprefix("docs/")
    # MkDocs leaves out names that start with a dot.
    uri = f"repository/{path}".replace("/.", "/_")
    return uri if path.endswith((".md", *IMAGES)) else f"{uri}.md"


def plain_text(inline: Token) -> str:
    return "".join(child.content for child in inline.children or [] if child.type in ("text", "code_inline"))


def read(root: Path, path: str) -> Document:
    file = root / path
    if file.is_dir():
        names = sorted(entry.name + "/" * entry.is_dir() for entry in file.iterdir() if not entry.name.startswith("."))
        listed = "".join(f"- `{name}`\n" for name in names if name not in ("node_modules/", "target/", "__pycache__/"))
        text = f"# `{path}`\n\nThis directory of the repository holds:\n\n{listed}"
    elif path.endswith(".md"):
        text = file.read_text(encoding="utf-8")
    else:
        text = f"# `{path}`\n\n~~~~~~~~{file.suffix[1:]}\n{file.read_text(encoding='utf-8').rstrip()}\n~~~~~~~~\n"
    tokens = PARSER.parse(text)
    anchors: list[str] = []
    for heading, inline in pairwise(tokens):
        if heading.type != "heading_open":
            continue
        anchor = first = re.sub(r"[^\w\- ]", "", plain_text(inline).lower()).replace(" ", "-")
        repeats = 0
        while anchor in anchors:
            repeats += 1
            anchor = f"{first}-{repeats}"
        heading.attrSet("id", anchor)
        anchors.append(anchor)
    return Document(path, text, tokens, anchors)


def resolve(root: Path, source: str, url: str) -> tuple[str, str] | None:
    """Returns the repository path and the anchor of a link, or None if it leads to another host."""
    parts = urlsplit(url)
    if parts.scheme or parts.netloc:
        return None
    path = posixpath.normpath(posixpath.join(posixpath.dirname(source), unquote(parts.path))) if parts.path else source
    readme = posixpath.normpath(f"{path}/README.md")
    return (readme if (root / readme).is_file() else path), unquote(parts.fragment)


class Site:
    """The pages in docs/, and everything in the repository that their links reach."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.documents: dict[str, Document] = {}
        self.files: set[str] = set()
        self.problems: list[str] = []
        for page in sorted((root / "docs").rglob("*.md")):
            self.add(page.relative_to(root).as_posix())
        checked = 0
        while checked < len(self.documents):
            self.follow_links(list(self.documents.values())[checked])
            checked += 1
        self.navigation = self.read_indexes()

    def add(self, path: str) -> None:
        if not site_uri(path).endswith(".md"):
            self.files.add(path)
        elif path not in self.documents:
            self.documents[path] = read(self.root, path)

    def follow_links(self, document: Document) -> None:
        for token, attribute in document.links():
            url = str(token.attrs[attribute])
            target = resolve(self.root, document.path, url)
            if target is None:
                if token.type == "image":
                    self.problems.append(f"{document.path}: the image {url} is on another host; add it to docs/img")
                continue
            path, anchor = target
            if path.split("/")[0] in ("..", "") or not (self.root / path).exists():
                self.problems.append(f"{document.path}: the link {url} leads to no file of the repository")
                continue
            self.add(path)
            if anchor and (path not in self.documents or anchor not in self.documents[path].anchors):
                self.problems.append(f"{document.path}: the link {url} leads to no heading of {path}")
        for token in [*document.tokens, *document.inline()]:
            if token.type.startswith("html_") and re.search(r"\b(src|srcset|href)\s*=", token.content):
                self.problems.append(f"{document.path}: write the link in {token.content.strip()} as Markdown")

    def read_indexes(self) -> Navigation:
        navigation: Navigation = []
        listed = set(INDEXES.values())
        for tab, index in INDEXES.items():
            sections: dict[str, Navigation] = {}
            for section, title, path in self.entries(self.documents[index]):
                if path in listed:
                    self.problems.append(f"{index}: {path} is already listed; keep one row for it in the indexes")
                elif path in self.documents or path in self.files:
                    sections.setdefault(section, []).append({title: site_uri(path)})
                listed.add(path)
            items: Navigation = [{"Contents": site_uri(index)}]
            items.extend({name: pages} for name, pages in sections.items())
            navigation.append({tab: items})
        for path in self.documents:
            if path.startswith("docs/") and path.endswith(".md") and path not in listed:
                self.problems.append(f"{path} is in no index: add a row for it to one of {', '.join(INDEXES.values())}")
        return navigation

    def entries(self, index: Document) -> Iterator[tuple[str, str, str]]:
        """Yields the section, title and path of each link that begins a row of a table whose first column is "Page"."""
        section = column = ""
        for before, opening, inline in zip(index.tokens, index.tokens[1:], index.tokens[2:]):
            if opening.type == "heading_open":
                section = plain_text(inline)
            elif before.type == "tr_open" and opening.type == "th_open":
                column = plain_text(inline)
            elif before.type == "tr_open" and column == "Page":
                link = next((child for child in inline.children or [] if child.type == "link_open"), None)
                target = link and resolve(self.root, index.path, str(link.attrs["href"]))
                if target:
                    yield section, plain_text(inline), target[0]
