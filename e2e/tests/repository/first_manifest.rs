//! The manifests that a new user meets first need no setting for safety.
#![allow(clippy::unwrap_used, reason = "tests")]

use tim_e2e::generate::repository_root;

fn read(path: &str) -> String {
    std::fs::read_to_string(repository_root().join(path)).unwrap()
}

#[test]
fn readmes_show_the_default_manifest() {
    let block = format!("```yaml\n{}```", read("examples/chat.yaml"));
    for page in ["README.md", "README.zh-CN.md", "docs/how-to/kubernetes.md"] {
        assert!(read(page).contains(&block), "{page} lacks examples/chat.yaml");
    }
}

#[test]
fn production_guide_needs_no_setting_for_safety() {
    let guide = read("docs/how-to/production.md");
    let blocks = guide.split("```").filter(|block| block.starts_with("yaml"));
    for line in blocks.flat_map(str::lines) {
        let key = line.trim_start().split([':', '.']).next().unwrap();
        assert!(
            !["security", "accounts", "sessions", "rooms", "limits"].contains(&key),
            "{line}"
        );
    }
}
