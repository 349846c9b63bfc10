"""The MkDocs hooks, which give it the site's files and navigation, and each page as HTML."""

import html
import logging
import os
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from markdown_it.renderer import RendererHTML
from markdown_it.token import Token
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page
from mkdocs.structure.toc import AnchorLink, TableOfContents
from pages import PARSER, Document, Site, plain_text, resolve, site_uri
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import TextLexer, get_lexer_by_name
from pygments.util import ClassNotFound

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
MODULES = Path(os.environ["TIM_SITE_MODULES"])
MERMAID = "assets/mermaid/mermaid.js"
ASSETS = {
    "assets/site.css": HERE / "site.css",
    MERMAID: MODULES / "@mermaid-js/tiny/dist/mermaid.tiny.js",
    "assets/mermaid/LICENSE": MODULES / "@mermaid-js/tiny/LICENSE",
    "assets/iframe-worker/index.js": MODULES / "iframe-worker/shim/index.js",
    "assets/iframe-worker/LICENSE": MODULES / "iframe-worker/LICENSE",
}
# A search should find the guide before the reference or the design page on the same subject.
GUIDE_BOOST, REFERENCE_BOOST, INTERNALS_BOOST = 3.0, 1.0, 0.3

SITE = Site(ROOT)
BY_URI = {document.uri: document for document in SITE.documents.values()}


class Renderer(RendererHTML):
    """Writes the markup that the theme's styles and scripts expect."""

    def fence(self, tokens: Sequence[Token], index: int, *_: Any) -> str:
        language, code = tokens[index].info.strip(), tokens[index].content
        if language == "mermaid":
            return f'<pre class="mermaid" data-search-exclude><code>{html.escape(code)}</code></pre>\n'
        try:
            lexer = get_lexer_by_name(language)
        except ClassNotFound:
            lexer = TextLexer()
        return str(highlight(code, lexer, HtmlFormatter(wrapcode=True)))

    def heading_close(self, tokens: Sequence[Token], index: int, *_: Any) -> str:
        anchor = tokens[index - 2].attrs["id"]
        return f'<a class="headerlink" href="#{anchor}" title="Link to this section">&para;</a></{tokens[index].tag}>\n'


def on_config(config: MkDocsConfig) -> None:
    for problem in SITE.problems:
        logging.getLogger("mkdocs.hooks").warning(problem)
    config.nav = SITE.navigation


def on_files(files: Files, config: MkDocsConfig) -> None:
    for uri, source in {**ASSETS, **{site_uri(path): ROOT / path for path in SITE.files}}.items():
        if uri not in files.src_uris:
            files.append(File.generated(config, uri, abs_src_path=str(source)))
    for uri in BY_URI:
        if uri not in files.src_uris:
            files.append(File.generated(config, uri, content="", inclusion=InclusionLevel.NOT_IN_NAV))


def on_page_markdown(_markdown: str, /, **_: Any) -> str:
    """Leaves MkDocs nothing to parse, because on_page_content renders the page."""
    return ""


def on_page_content(_html: str, /, *, page: Page, files: Files, **_: Any) -> str:
    document = BY_URI[page.file.src_uri]
    for token, attribute in document.links():
        target = resolve(ROOT, document.path, str(token.attrs[attribute]))
        file = target and files.get_file_from_path(site_uri(target[0]))
        if target and file:
            token.attrSet(attribute, file.url_relative_to(page.file) + (f"#{target[1]}" if target[1] else ""))
    page.toc = table_of_contents(document)
    page.meta["title"] = page.toc.items[0].title if page.toc.items else document.path
    page.meta["search"] = search_settings(document, page)
    content = Renderer().render(document.tokens, PARSER.options, {})
    if 'class="mermaid"' in content:
        # Unless Mermaid is already loaded, the theme fetches it from a CDN.
        content += f'<script src="{files.src_uris[MERMAID].url_relative_to(page.file)}"></script>'
    return content


def on_post_build(config: MkDocsConfig) -> None:
    (worker,) = Path(config.site_dir).glob("assets/javascripts/workers/search.*.js")
    worker.write_bytes((HERE / "search_prelude.js").read_bytes() + worker.read_bytes())


def table_of_contents(document: Document) -> TableOfContents:
    top: list[AnchorLink] = []
    for heading, inline in pairwise(document.tokens):
        if heading.type != "heading_open":
            continue
        level = int(heading.tag[1])
        siblings = top
        while siblings and siblings[-1].level < level:
            siblings = siblings[-1].children
        siblings.append(AnchorLink(html.escape(plain_text(inline)), str(heading.attrs["id"]), level))
    return TableOfContents(top)


def search_settings(document: Document, page: Page) -> dict[str, bool | float]:
    is_prose = document.path.endswith(".md") and document.path != "CHANGELOG.md"
    if not is_prose:
        return {"exclude": True}
    sections = [section.title for section in page.ancestors]
    if not sections or "Internals" in sections:
        return {"boost": INTERNALS_BOOST}
    if "Protocols" in sections or "Reference" in sections:
        return {"boost": REFERENCE_BOOST}
    return {"boost": GUIDE_BOOST}
