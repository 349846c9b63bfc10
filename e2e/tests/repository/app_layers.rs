//! Every operation of a client is reachable from its app layer, or is listed as left out with a reason.
//!
//! These tests search the sources by name. They find an operation that was never wired up, but not one that
//! is wired up wrongly.
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::error_codes::files;
use regex::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use tim_e2e::generate::repository_root;

const LEFT_OUT: &str = "node/clients/left_out.txt";

/// Returns the sources below a directory of `node/clients`, without tests and comments.
fn code(directory: &str) -> String {
    let is_wanted = |path: &Path| path.file_stem().unwrap() != "tests";
    let mut paths = Vec::new();
    files(
        &repository_root().join("node/clients").join(directory),
        &is_wanted,
        &mut paths,
    );
    let text: String = paths
        .iter()
        .map(|path| std::fs::read_to_string(path).unwrap())
        .collect();
    let is_code = |line: &&str| {
        !["//", "/*", "* "]
            .iter()
            .any(|mark| line.trim_start().starts_with(mark))
    };
    text.lines().filter(is_code).collect::<Vec<_>>().join("\n")
}

/// Returns the first group of each match.
fn find(pattern: &str, text: &str) -> BTreeSet<String> {
    let pattern = Regex::new(&format!("(?m){pattern}")).unwrap();
    pattern
        .captures_iter(text)
        .map(|found| found[1].to_owned())
        .collect()
}

/// Returns the methods in the top-level blocks that begin with `head`.
fn methods(head: &str, method: &str, text: &str) -> BTreeSet<String> {
    let blocks = find(&format!(r"^{head}.*\{{\n((?s:.*?))^\}}"), text);
    find(method, &blocks.into_iter().collect::<String>())
}

fn check(layer: &str, operations: &BTreeSet<String>, reached: &BTreeSet<String>) {
    assert!(operations.len() > 50, "the operations were not found");
    let list = std::fs::read_to_string(repository_root().join(LEFT_OUT)).unwrap();
    // A line without a reason lists nothing.
    let lines = find(&format!("^{layer} ([^:\n]+): [A-Z`]"), &list);
    let left_out: BTreeSet<String> = lines
        .iter()
        .flat_map(|it| it.split_whitespace())
        .map(str::to_owned)
        .collect();
    let missing = &(operations - reached) - &left_out;
    let stale = &left_out - operations;
    assert!(
        missing.is_empty(),
        "{layer}: add {missing:?} to the app layer, or to {LEFT_OUT} with a reason"
    );
    assert!(
        stale.is_empty(),
        "{layer}: {LEFT_OUT} lists {stale:?}, which do not exist"
    );
}

#[test]
fn rust_layer_reaches_every_operation_of_the_client() {
    let head = "impl (?:Client|Encryption|Fetcher|MessageWriter) ";
    let mut operations = methods(head, "pub async fn ([[:word:]]+)", &code("rust/src"));
    operations.extend(methods(
        "impl<H: Host> Device<H> ",
        "pub async fn ([[:word:]]+)",
        &code("e2ee/src"),
    ));
    // A layer's call of its own method proves nothing.
    let layer = code("app/src").replace("self.", " ").replace("Self::", " ");
    check("rust", &operations, &find(r"[.:]([[:word:]]+)\(", &layer));
}

#[test]
fn typescript_layer_reaches_every_operation_of_the_client() {
    let head = "export class (?:Client|Management|Messaging) extends ";
    let mut operations = methods(
        head,
        r"^  (?:async \*?)?([[:word:]]+)[(<]",
        &code("typescript/src"),
    );
    operations.remove("constructor");
    let layer = code("typescript/src/app");
    // The layer delegates some methods by name.
    let reached = &find(r"(?:client|super)[[:space:]]*\.([[:word:]]+)", &layer)
        | &find(r#""([[:word:]]+)"[,\]]"#, &layer);
    check("typescript", &operations, &reached);
}

#[test]
fn bindings_export_every_method_of_the_rust_layer() {
    let layer = code("app/src");
    let method = "pub (?:async )?fn ([[:word:]]+)";
    let objects = find(r"uniffi::Object.*\n(?:#.*\n)*pub struct ([[:word:]]+)", &layer);
    let mut all = BTreeSet::new();
    let mut exported = BTreeSet::new();
    for object in objects {
        let of = |head: String| {
            methods(&head, method, &layer)
                .into_iter()
                .map(|it| format!("{object}.{it}"))
        };
        all.extend(of(format!("impl {object} ")));
        exported.extend(of(format!(r"#.*uniffi::export.*\n(?:#.*\n)*impl {object} ")));
    }
    check("bindings", &all, &exported);
}
