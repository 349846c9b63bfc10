//! Checks the links between Markdown pages, and those that programs print.
#![allow(clippy::unwrap_used, reason = "a test")]

use crate::error_codes::sources;
use regex::Regex;
use std::path::{Path, PathBuf};
use tim_e2e::generate::repository_root;

fn pages(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap().flatten() {
        let path = entry.path();
        let name = entry.file_name().into_string().unwrap();
        if name.starts_with('.') || ["target", "node_modules", "test-results"].contains(&name.as_str()) {
            continue;
        } else if path.is_dir() && !path.is_symlink() {
            pages(&path, found);
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
}

/// Returns a page without its code blocks.
fn prose(page: &Path) -> String {
    let text = std::fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

/// Returns the anchors that GitHub gives a page's headings.
fn anchors(page: &Path) -> Vec<String> {
    let text = prose(page);
    let headings = text.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = words.replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "");
        kept.replace(' ', "-")
    };
    headings.map(anchor).collect()
}

#[test]
fn relative_links_and_anchors_resolve() {
    let link = Regex::new(r"\]\(([^):#\s]*)(?:#([^)\s]+))?\)").unwrap();
    let mut all = Vec::new();
    let mut checked = 0;
    let mut broken = Vec::new();
    pages(&repository_root(), &mut all);
    for page in &all {
        for found in link.captures_iter(&prose(page)) {
            let target = match &found[1] {
                "" => page.clone(),
                path => page.with_file_name(path),
            };
            let has_anchor =
                |anchor: regex::Match<'_>| anchors(&target).contains(&anchor.as_str().to_owned());
            checked += 1;
            if !target.exists() || !found.get(2).is_none_or(has_anchor) {
                broken.push(format!("{}: {}", page.display(), &found[0]));
            }
        }
    }
    assert!(checked > 500, "only {checked} links were found");
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Returns whether `PATH` or `PATH#ANCHOR` exists, where the path starts at the repository's root.
fn resolves(link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let page = repository_root().join(path);
    page.exists() && (anchor.is_empty() || anchors(&page).contains(&anchor.to_owned()))
}

/// The list has the links in the error messages and alerts of the last release.
#[test]
fn links_that_released_programs_print_resolve() {
    let links = include_str!("released_links.txt").lines();
    let broken: Vec<_> = links.filter(|link| !resolves(link)).collect();
    assert!(
        broken.is_empty(),
        "keep a page or a heading that points onward: {broken:#?}"
    );
}

#[test]
fn pages_that_the_source_names_exist() {
    let link = Regex::new(r"\bdocs/[\w/-]+\.md(#[\w-]+)?").unwrap();
    let mut checked = 0;
    let mut broken = Vec::new();
    for source in sources() {
        for found in link.find_iter(&source.text) {
            checked += 1;
            if !resolves(found.as_str()) {
                broken.push(format!("{}: {}", source.path, found.as_str()));
            }
        }
    }
    assert!(checked > 20, "only {checked} links were found");
    assert!(broken.is_empty(), "{broken:#?}");
}
