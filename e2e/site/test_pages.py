"""Tests of the site's navigation and checks, on a repository of a few files."""

import tempfile
import unittest
from pathlib import Path

from pages import Site

INDEX = "# Manual\n\n## Start\n\n| Page | Topics |\n|---|---|\n| [Guide](guide.md) | All |\n"


def site_of(files: dict[str, str]) -> Site:
    base = {"docs/README.md": INDEX, "docs/protocols.md": "# P", "docs/internals.md": "# I", "docs/guide.md": "# Guide"}
    with tempfile.TemporaryDirectory() as directory:
        for path, text in {**base, **files}.items():
            file = Path(directory, path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, encoding="utf-8")
        return Site(Path(directory))


class SiteTest(unittest.TestCase):
    def test_only_tables_of_pages_become_navigation(self) -> None:
        site = site_of({"docs/README.md": INDEX + "\n| Task |\n|---|\n| [Read](guide.md) |\n"})
        self.assertEqual(site.problems, [])
        self.assertEqual(site.navigation[0], {"Manual": [{"Contents": "README.md"}, {"Start": [{"Guide": "guide.md"}]}]})

    def test_links_bring_files_from_outside_docs_into_the_site(self) -> None:
        site = site_of(
            {
                "docs/guide.md": "# Guide\n[a](../examples#run-tim-up) [b](../.ci) [c](#guide-1)\n## Guide",
                "examples/README.md": "# Run `tim up`\n[c](chat.yaml)",
                "examples/chat.yaml": "kind: TimCluster",
                "examples/unlinked.yaml": "",
                ".ci/run": "",
            }
        )
        self.assertEqual(site.problems, [])
        outside = {document.uri for document in site.documents.values() if not document.path.startswith("docs/")}
        expected = {"repository/examples/README.md", "repository/examples/chat.yaml.md", "repository/_ci.md"}
        self.assertEqual(outside, expected)

    def test_each_mistake_is_reported_once(self) -> None:
        mistakes = [
            ("docs/guide.md", "[a](missing.md)", "leads to no file"),
            ("docs/guide.md", "[a](../..)", "leads to no file"),
            ("docs/guide.md", "[a](README.md#end)", "leads to no heading"),
            ("docs/guide.md", "![a](https://example.org/a.png)", "on another host"),
            ("docs/guide.md", '<img src="a.png">', "as Markdown"),
            ("docs/new.md", "# New", "is in no index"),
            ("docs/internals.md", INDEX, "already listed"),
        ]
        for path, text, expected in mistakes:
            with self.subTest(text):
                (problem,) = site_of({path: text}).problems
                self.assertIn(expected, problem)
