//! Checks the relative links of all Markdown pages.
#![allow(clippy::unwrap_used, reason = "a test")]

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
