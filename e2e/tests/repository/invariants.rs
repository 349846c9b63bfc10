//! The tests that `docs/invariants.md` names for its invariants.
#![allow(clippy::unwrap_used, reason = "a test")]

use regex::Regex;
use std::collections::HashSet;
use std::path::Path;
use tim_e2e::generate::repository_root;

const TEST_ATTRIBUTES: [&str; 3] = ["#[test]", "#[tokio::test", "#[tim_macros::scenario]"];

#[derive(Default)]
struct Functions {
    all: HashSet<String>,
    /// The tests that plain `cargo test` runs. Of the macros that declare tests, only `on_every_engine!` is
    /// read.
    default_tests: HashSet<String>,
}

impl Functions {
    fn read_directory(&mut self, directory: &Path) {
        for entry in std::fs::read_dir(directory).unwrap().flatten() {
            let path = entry.path();
            if entry.file_type().unwrap().is_dir()
                && !path.ends_with("target")
                && !path.ends_with("node_modules")
            {
                self.read_directory(&path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                self.read(&std::fs::read_to_string(path).unwrap());
            }
        }
    }

    fn read(&mut self, source: &str) {
        for (start, keyword) in source.match_indices("fn ") {
            let name = source[start + keyword.len()..].split(['(', '<']).next().unwrap();
            let above = source[..=start].lines().rev().skip(1).map(str::trim);
            let attributes: String = above.take_while(|line| line.starts_with(['#', '/'])).collect();
            if TEST_ATTRIBUTES.iter().any(|test| attributes.contains(test))
                && !attributes.contains("#[ignore")
            {
                self.default_tests.insert(name.to_owned());
            }
            self.all.insert(name.to_owned());
        }
        for call in source.split("\non_every_engine!(").skip(1) {
            let list = call.split_once(");").unwrap().0;
            let entries = list.trim_start_matches("full_mariadb:").split(',').map(str::trim);
            let without_attributes = entries.filter(|entry| !entry.contains('#'));
            self.default_tests.extend(without_attributes.map(str::to_owned));
        }
    }
}

#[test]
fn every_invariant_names_existing_tests_and_one_that_is_not_ignored() {
    let root = repository_root();
    let mut functions = Functions::default();
    for directory in ["node", "operator"] {
        functions.read_directory(&root.join(directory));
    }
    let page = std::fs::read_to_string(root.join("docs/invariants.md")).unwrap();
    // An invariant begins a paragraph or a table row.
    let label = Regex::new(r"(?m)^(?:\*\*|\| )([A-Z][0-9]+)").unwrap();
    let invariants = Vec::from_iter(label.captures_iter(&page).zip(label.split(&page).skip(1)));
    assert!(
        invariants.len() >= 29,
        "only {} invariants were found",
        invariants.len()
    );
    let mut faults = Vec::new();
    for (label, text) in invariants {
        let names = || {
            text.split('`')
                .skip(1)
                .step_by(2)
                .filter(|name| !name.contains('/'))
        };
        let missing = names().filter(|name| !functions.all.contains(*name));
        faults.extend(missing.map(|name| format!("{}: {name} does not exist", &label[1])));
        if !names().any(|name| functions.default_tests.contains(name)) {
            faults.push(format!("{}: name a test that `cargo test` runs", &label[1]));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn ignored_tests_and_helpers_are_no_default_tests() {
    let mut functions = Functions::default();
    functions.read(
        "#[test]\nfn plain() {}\nfn helper() {}\n#[ignore]\n#[test]\nfn skipped() {}\n\
         #[tim_macros::scenario]\n#[ignore = \"slow\"]\nasync fn slow() {}\n\
         on_every_engine!(\n#[ignore = \"slow\"]\nlong,\nshort);\non_every_server!(remote);",
    );
    assert_eq!(
        functions.default_tests,
        ["plain", "short"].map(str::to_owned).into()
    );
}
