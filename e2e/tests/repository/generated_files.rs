//! The committed generated files are up to date.

use tim_e2e::generate;

#[test]
fn committed_files_are_what_the_code_generates() {
    let root = generate::repository_root();
    let mut stale = Vec::new();
    for file in generate::all() {
        let committed = std::fs::read_to_string(root.join(&file.path)).unwrap_or_default();
        if committed != file.text {
            stale.push(file.path.display().to_string());
        }
    }
    assert!(
        stale.is_empty(),
        "run `cargo generate` and commit: {}",
        stale.join(", ")
    );
}
