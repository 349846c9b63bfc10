//! The manifests cause no needless build: no empty test harness, and no crate with two feature sets.
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::error_codes::files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use tim_e2e::generate::repository_root;

/// The languages of code blocks that rustdoc does not run.
const NOT_RUST: [&str; 5] = ["text", "sh", "toml", "json", "yaml"];

/// Returns the source files that `has_test` accepts, of the libraries with `setting` in their section
/// `[lib]`.
fn hidden_by(setting: &str, has_test: fn(&str) -> bool) -> Vec<PathBuf> {
    let mut manifests = Vec::new();
    let mut sources = Vec::new();
    files(
        &repository_root(),
        &|path| path.ends_with("Cargo.toml"),
        &mut manifests,
    );
    let is_source = |path: &Path| path.extension().is_some_and(|ending| ending == "rs");
    for manifest in manifests {
        let text = std::fs::read_to_string(&manifest).unwrap();
        let section = text.lines().skip_while(|line| *line != "[lib]").skip(1);
        if section
            .take_while(|line| !line.starts_with('['))
            .any(|line| line == setting)
        {
            files(&manifest.with_file_name("src"), &is_source, &mut sources);
        }
    }
    assert!(!sources.is_empty(), "no library has {setting}");
    sources.retain(|path| has_test(&std::fs::read_to_string(path).unwrap()));
    sources
}

fn has_example(source: &str) -> bool {
    let comments = source
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim_start().strip_prefix("```"));
    fences.step_by(2).any(|language| !NOT_RUST.contains(&language))
}

#[test]
fn libraries_without_doctests_have_no_examples() {
    let hidden = hidden_by("doctest = false", has_example);
    assert!(
        hidden.is_empty(),
        "remove `doctest = false` from the crates of {hidden:?}"
    );
}

#[test]
fn libraries_without_a_harness_have_no_unit_tests() {
    let hidden = hidden_by("test = false", |source| {
        source.contains("#[cfg(test)]") || source.contains("#[test]")
    });
    assert!(
        hidden.is_empty(),
        "remove `test = false` from the crates of {hidden:?}"
    );
}

/// Returns each crate of a build, with its features.
fn crates_of(selection: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"])
        .args(selection.split(' '))
        .current_dir(repository_root())
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn cargo_test_reuses_every_crate_of_cargo_tim() {
    let run = crates_of("--package=tim-cli --features=build-node,test-features --edges=no-dev");
    let tests = crates_of("--workspace");
    let twice = Vec::from_iter(run.difference(&tests));
    assert!(
        twice.is_empty(),
        "the tests enable other features of {twice:#?}: update `test-features` in operator/cli/Cargo.toml"
    );
}
