//! Runs the commands that the manual prints.

use std::process::Command;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/how-to/databases.md");

/// Returns the shell blocks of a section, which must have `N`.
pub(super) fn steps<const N: usize>(heading: &str) -> [String; N] {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let section = page.split("\n### ").find(|section| section.starts_with(heading));
    let blocks = section.unwrap().split("```sh\n").skip(1);
    let steps: Vec<String> = blocks
        .map(|block| block.split_once("```").unwrap().0.to_owned())
        .collect();
    steps.try_into().unwrap()
}

pub(super) fn run(step: &str, variables: &[(&str, &str)]) {
    let mut shell = Command::new("timeout");
    shell.args(["600", "bash", "-euo", "pipefail", "-c", step]);
    let output = shell.envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success(), "{step}: {output:?}");
}
