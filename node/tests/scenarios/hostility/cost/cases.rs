//! Parses `operations.txt`, and checks that it lists every operation.

use serde_json::Value;
use tim_wire::Command;
use tim_wire::extension::op;

/// The largest messages that a request may read, unless its line has another number.
const READS_DEFAULT: usize = 6;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    /// An operation of command 98.
    Operation(&'static str),
    Command(u8),
    /// The method and path of an admin API route.
    Route(&'static str, &'static str),
}

/// One line. The file's header explains the flags.
#[derive(Debug)]
pub(super) struct Case {
    /// The line without its flags.
    pub(super) name: &'static str,
    pub(super) target: Target,
    pub(super) body: &'static str,
    pub(super) reads: usize,
    pub(super) may_be_refused: bool,
    pub(super) is_repeated: bool,
    pub(super) deletes: bool,
}

pub(super) fn all() -> Vec<Case> {
    let lines = include_str!("operations.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(parse).collect()
}

fn parse(line: &'static str) -> Case {
    let (flags, name) = line.split_once(' ').unwrap();
    let (target, body) = name.split_once(' ').unwrap_or((name, ""));
    let has = |wanted: &str| flags.split(',').any(|flag| flag == wanted);
    let reads = flags.split(',').find_map(|flag| flag.strip_prefix("reads="));
    Case {
        name,
        target: match (target.parse::<u8>(), target.split_once(':')) {
            (Ok(number), _) => Target::Command(number),
            (_, Some((method, path))) => Target::Route(method, path),
            _ => Target::Operation(target),
        },
        body,
        reads: reads.map_or(READS_DEFAULT, |count| count.parse().unwrap()),
        may_be_refused: has("?"),
        is_repeated: has("twenty"),
        deletes: has("deletes"),
    }
}

/// Returns whether a target calls the route with this OpenAPI method and path.
fn calls(target: Target, method: &str, template: &str) -> bool {
    let Target::Route(called, path) = target else {
        return false;
    };
    let path = format!("/api/v1{}", path.split('?').next().unwrap());
    let mut segments = template.split('/').zip(path.split('/'));
    called.eq_ignore_ascii_case(method)
        && template.split('/').count() == path.split('/').count()
        && segments.all(|(wanted, given)| wanted.starts_with('{') || wanted == given)
}

#[test]
fn every_operation_has_a_line() {
    let targets = Vec::from_iter(all().iter().map(|case| case.target));
    let operations = op::ALL.iter().copied().map(Target::Operation);
    let commands = Command::ALL.map(|command| Target::Command(command.number()));
    let wanted = operations
        .chain(commands)
        .filter(|target| !targets.contains(target));
    let mut missing = Vec::from_iter(wanted.map(|target| format!("{target:?}")));
    let api: Value = serde_json::from_str(&tim_node_admin::api_document()).unwrap();
    for (template, methods) in api["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            if !targets.iter().any(|target| calls(*target, method, template)) {
                missing.push(format!("{method} {template}"));
            }
        }
    }
    assert!(missing.is_empty(), "add these to operations.txt: {missing:#?}");
}
