//! Checks the node's structure where Cargo cannot: within a crate.

use crate::error_codes::sources;
use std::collections::{BTreeMap, BTreeSet};

const CRATES: [&str; 6] = [
    "node/src/",
    "node/border/src/",
    "node/runtime/src/",
    "node/service/src/",
    "node/edge/src/",
    "node/admin/src/",
];

fn identifiers(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
}

/// The top-level modules that the `crate::` paths in a file name.
fn imports(text: &str) -> BTreeSet<String> {
    let code = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let code: String = code.collect();
    let paths = code.split("crate::").skip(1).flat_map(|rest| {
        let group = rest.strip_prefix('{').and_then(|group| group.split(';').next());
        let paths = group.map_or(vec![rest], |group| group.split(',').collect());
        paths
            .into_iter()
            .filter_map(|path| identifiers(path.trim()).next())
    });
    paths.map(str::to_owned).collect()
}

#[test]
fn top_level_modules_have_no_cycles() {
    let sources = sources();
    for root in CRATES {
        let mut graph: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for source in &sources {
            if let Some(module) = source
                .path
                .strip_prefix(root)
                .and_then(|path| identifiers(path).next())
            {
                let others = imports(&source.text).into_iter().filter(|other| other != module);
                graph.entry(module).or_default().extend(others);
            }
        }
        assert!(graph.len() > 5, "{root} was not found");
        // Removing modules without remaining dependencies leaves those in or above a cycle.
        let is_leaf = |graph: &BTreeMap<&str, BTreeSet<String>>, module: &str| {
            graph[module]
                .iter()
                .all(|other| !graph.contains_key(other.as_str()))
        };
        while let Some(leaf) = graph.keys().copied().find(|module| is_leaf(&graph, module)) {
            graph.remove(leaf);
        }
        assert!(graph.is_empty(), "{root} has a cycle among {graph:#?}");
    }
}

#[test]
fn the_service_does_not_handle_tim_requests_or_responses() {
    for source in sources()
        .iter()
        .filter(|source| source.path.starts_with("node/service/"))
    {
        let named = identifiers(&source.text).find(|name| ["TimReq", "TimAck", "ClientFrame"].contains(name));
        assert_eq!(named, None, "{}", source.path);
    }
}
