//! Following an error's advice leads to the result.
//!
//! Each case causes a problem, checks that its message or its catalogue entry gives the advice, does what
//! that says and nothing else, and expects the result. A test reads the planner's source, so that a new
//! problem needs a case.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod cluster;
mod repartition;
mod site;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// Steps within which a problem must appear, and within which the result must follow the advice.
const STEPS_MAX: usize = 200;

/// The planner only recognises these in the nodes' reports, or names them as the detail of another problem.
const RELAYED: [&str; 9] = [
    "TIM-S103", "TIM-S159", "TIM-R104", "TIM-R111", "TIM-R118", "TIM-R125", "TIM-R126", "TIM-R127",
    "TIM-R128",
];
/// These need a model of their own. The named test follows their advice.
const FOLLOWED_ELSEWHERE: [(&str, &str); 11] = [
    ("TIM-K200", "status_names_what_the_host_lacks"),
    ("TIM-K201", "status_names_what_the_host_lacks"),
    ("TIM-K202", "status_names_what_the_host_lacks"),
    ("TIM-K215", "unusable_class_names_what_makes_it_usable"),
    ("TIM-K216", "nodes_get_a_verifying_dsn_or_none"),
    (
        "TIM-K163",
        "deletions_of_a_pod_that_returns_unchanged_back_off_and_stall",
    ),
    ("TIM-K170", "missing_database_is_reported_and_never_replaced"),
    (
        "TIM-K171",
        "new_kind_replaces_the_databases_but_a_removed_template_does_not",
    ),
    (
        "TIM-K225",
        "update_stops_at_an_unready_database_and_the_correction_reaches_it_first",
    ),
    (
        "TIM-S220",
        "cluster_is_unavailable_while_all_of_its_databases_await_the_replay",
    ),
    (
        "TIM-S221",
        "cluster_is_unavailable_while_all_of_its_databases_await_the_replay",
    ),
];

/// Something that a planner works on.
pub(crate) trait Subject {
    fn healthy() -> Self;
    /// Reconciles, and returns everything that an administrator is told.
    fn step(&mut self) -> String;
    fn has_result(&self) -> bool;
}

pub(crate) struct Case<S> {
    code: &'static str,
    /// Words of the advice.
    advice: &'static str,
    cause: fn(&mut S),
    follow: fn(&mut S),
}

pub(crate) fn case<S>(
    code: &'static str,
    advice: &'static str,
    cause: fn(&mut S),
    follow: fn(&mut S),
) -> Case<S> {
    Case {
        code,
        advice,
        cause,
        follow,
    }
}

impl<S: Subject> Case<S> {
    /// Steps until `is_reached`. Returns what the administrator was told last.
    fn run_until(subject: &mut S, is_reached: impl Fn(&S, &str) -> bool) -> Result<String, String> {
        let mut told = String::new();
        for _ in 0..STEPS_MAX {
            told = subject.step();
            if is_reached(subject, &told) {
                return Ok(told);
            }
        }
        Err(told)
    }

    fn run(&self) -> Result<(), String> {
        let Self { code, advice, .. } = *self;
        let mut subject = S::healthy();
        (self.cause)(&mut subject);
        let told = Self::run_until(&mut subject, |_, told| told.contains(code))
            .map_err(|told| format!("{code} is not reported: {told}"))?;
        if !told.contains(advice) && !tim_catalogue::find(code).unwrap().remedy.contains(advice) {
            return Err(format!("{code} does not advise \"{advice}\": {told}"));
        }
        (self.follow)(&mut subject);
        Self::run_until(&mut subject, |subject, told| {
            subject.has_result() && !told.contains(code)
        })
        .map(drop)
        .map_err(|told| format!("{code}: \"{advice}\" does not lead to the result: {told}"))
    }
}

pub(crate) fn run_all<S: Subject>(cases: &[Case<S>]) {
    let failures: Vec<String> = cases.iter().filter_map(|case| case.run().err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

fn codes<S>(cases: &[Case<S>]) -> Vec<&'static str> {
    cases.iter().map(|case| case.code).collect()
}

/// Returns the Rust files below a directory of this crate, without their unit tests.
fn sources(directory: &Path) -> Vec<String> {
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory)).unwrap() {
        let path = entry.unwrap().path();
        if path.file_stem().is_some_and(|stem| stem == "tests") {
            continue;
        }
        if path.is_dir() {
            texts.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(path).unwrap();
            texts.push(text.split("\nmod tests {").next().unwrap().to_owned());
        }
    }
    texts
}

/// Returns the last segment of each path that follows a `&`, as in `Report::new(&storage::REWOUND, …)`.
fn borrowed_names(source: &str) -> impl Iterator<Item = &str> {
    source.split('&').skip(1).filter_map(|rest| {
        let is_in_path = |character: char| character.is_alphanumeric() || "_:".contains(character);
        rest.split(|character| !is_in_path(character))
            .next()?
            .rsplit("::")
            .next()
    })
}

#[test]
fn every_problem_that_a_planner_reports_has_a_case() {
    // The catalogue declares each cause as `NAME = "CODE" {`.
    let catalogue = sources("../../node/shared/catalogue/src".as_ref()).concat();
    let declarations = catalogue.lines().filter_map(|line| {
        let (name, code) = line.trim().strip_suffix("\" {")?.split_once(" = \"")?;
        Some((code, name))
    });
    let names: BTreeMap<&str, &str> = declarations.collect();
    let planner = sources("src".as_ref()).concat();
    let borrowed: BTreeSet<&str> = borrowed_names(&planner).collect();
    assert!(borrowed.contains(names["TIM-C107"]), "the search finds no cause");

    let tests = sources("tests/plan".as_ref());
    for (code, test) in FOLLOWED_ELSEWHERE {
        let has_test = |text: &String| text.contains(&format!("fn {test}(")) && text.contains(code);
        assert!(tests.iter().any(has_test), "no test {test} for {code}");
    }
    let covered = [
        codes(&cluster::cases()),
        codes(&repartition::cases()),
        codes(&crate::backups::advice::cases()),
        RELAYED.into(),
        FOLLOWED_ELSEWHERE.map(|(code, _)| code).into(),
    ];
    let covered: BTreeSet<&str> = covered.concat().into_iter().map(|code| names[code]).collect();
    let lacks_case = |(_, name): &(&&str, &&str)| borrowed.contains(**name) && !covered.contains(**name);
    let missing: Vec<_> = names.iter().filter(lacks_case).collect();
    assert!(
        missing.is_empty(),
        "add a case that follows the advice of {missing:?}"
    );
}
