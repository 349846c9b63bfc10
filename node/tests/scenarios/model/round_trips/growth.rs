//! A request costs what it returns or changes: on ten times the data, it may cost at most twice as much.
//!
//! `growth.txt` declares the requests that may cost more. The full test writes docs/reference/costs.md if
//! `TIM_WRITE_COSTS` is set.

use super::fixture::Size;
use super::meter::{Cost, MEASURES};
use super::sweep::{self, ALL_PAGES, Plan};
use super::{Sample, page};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/costs.md");
const HEADER: &str = "| Request | Statements | Rows | Buffers | Log bytes | Response bytes | Growth |\n\
    |---|---|---|---|---|---|---|\n";
const SIZE_FACTOR: usize = 10;
/// The allowed growth of a constant cost, and of a linear one.
const CONSTANT: i64 = 2;
const LINEAR: i64 = 20;
const STATEMENTS_SHOWN: usize = 3;
/// A problem fails the test only if this many measurements in a row show it.
const MEASUREMENTS_MAX: usize = 4;

/// It is read when the test runs, so that an edit needs no build.
static DECLARATIONS: LazyLock<String> = LazyLock::new(|| {
    let directory = env!("CARGO_MANIFEST_DIR");
    std::fs::read_to_string(format!(
        "{directory}/tests/scenarios/model/round_trips/growth.txt"
    ))
    .unwrap()
});

/// The usual size fills a default page of every list.
const SMALL: Size = Size {
    accounts: 100,
    messages: 128,
    reactions: 90,
    files: 3,
};
/// The large size stays below `limits.rooms_per_account_max`.
const FULL: Size = Size {
    accounts: 900,
    messages: 1_152,
    reactions: 90,
    files: 100,
};

/// Returns the keys and reasons of a section of `growth.txt`.
fn declared(section: &str) -> Vec<(&'static str, &'static str)> {
    let header = format!("[{section}]");
    let lines = DECLARATIONS.lines();
    let lines = lines.skip_while(|line| *line != header).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(" | ").unwrap()).collect()
}

/// One request at both sizes.
struct Comparison {
    name: String,
    request: String,
    usual: Cost,
    large: Cost,
}

impl Comparison {
    fn has_key(&self, key: &str) -> bool {
        key == self.name || key == self.request
    }

    fn reason(&self, section: &str) -> Option<&'static str> {
        let (_, reason) = declared(section).into_iter().find(|(key, _)| self.has_key(key))?;
        Some(reason)
    }

    fn linear_reason(&self) -> Option<&'static str> {
        if self.name.ends_with(ALL_PAGES) {
            return Some("It returns the whole list.");
        }
        self.reason("linear")
    }

    fn allowed_factor(&self) -> i64 {
        if self.linear_reason().is_some() {
            LINEAR
        } else {
            CONSTANT
        }
    }

    fn is_excessive(&self) -> bool {
        self.large.exceeds(self.allowed_factor(), &self.usual)
    }

    /// A cost near its limit may keep its exception, or the test would fail at random both with and without.
    fn may_need_exception(&self) -> bool {
        !self.large.is_well_within(self.allowed_factor(), &self.usual)
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}\n    {}\n   ", self.name, self.request)?;
        let counts = self.usual.counts.into_iter().zip(self.large.counts);
        for ((measure, _), (usual, large)) in MEASURES.into_iter().zip(counts) {
            write!(formatter, " {measure}: {usual} and {large}.")?;
        }
        for (text, buffers) in self.large.statements().into_iter().take(STATEMENTS_SHOWN) {
            write!(formatter, "\n    {buffers:>8} buffers: {text}")?;
        }
        Ok(())
    }
}

fn with_all_pages(sample: &Sample) -> Cost {
    let mut cost = sample.cost.clone();
    if let Some(rest) = &sample.rest {
        cost.add(rest);
    }
    cost
}

fn compare(plan: Plan<'_>, usual: &[Sample], large: &[Sample]) -> Vec<Comparison> {
    let mut comparisons = Vec::new();
    for (usual, large) in usual.iter().zip(large) {
        let is_scan = plan.scans.contains(&large.name.as_str());
        if !is_scan {
            comparisons.push(Comparison {
                name: large.name.clone(),
                request: large.request.clone(),
                usual: usual.cost.clone(),
                large: large.cost.clone(),
            });
        }
        if usual.rest.is_some() || large.rest.is_some() || is_scan {
            comparisons.push(Comparison {
                name: format!("{}{ALL_PAGES}", large.name),
                request: format!("{}{ALL_PAGES}", large.request),
                usual: with_all_pages(usual),
                large: with_all_pages(large),
            });
        }
    }
    comparisons
}

/// Returns the requests that were neither sent nor declared.
fn unswept(plan: Plan<'_>, samples: &[Sample]) -> Vec<String> {
    let mut known = Vec::from_iter(samples.iter().map(|sample| sample.name.as_str()));
    for (key, _) in declared("unswept") {
        known.push(key);
    }
    known.extend(plan.skipped);
    let mut missing = page::required();
    missing.retain(|start| !known.iter().any(|name| name.starts_with(start.as_str())));
    missing
}

/// Returns the declarations that no request needs any more.
fn outdated(comparisons: &[Comparison]) -> Vec<&'static str> {
    let mut keys = Vec::new();
    for section in ["linear", "exceptions"] {
        for (key, _) in declared(section) {
            let mut rows = comparisons.iter().filter(|row| row.has_key(key));
            if !rows.any(|row| section == "linear" || row.may_need_exception()) {
                keys.push(key);
            }
        }
    }
    keys
}

/// Shows the request of each row that uses the most buffers at the large size.
fn publish(comparisons: &[Comparison]) {
    let mut rows = BTreeMap::<&str, &Comparison>::new();
    for comparison in comparisons {
        let shown = rows.entry(comparison.name.as_str()).or_insert(comparison);
        if comparison.large.buffers() > shown.large.buffers() {
            *shown = comparison;
        }
    }
    let old = std::fs::read_to_string(PATH).unwrap();
    let mut text = old.split_once(HEADER).unwrap().0.to_owned() + HEADER;
    for (name, row) in rows {
        let counts = row.usual.counts.into_iter().zip(row.large.counts);
        let cells = Vec::from_iter(counts.map(|(usual, large)| format!("{usual} / {large}")));
        let growth = match (row.reason("exceptions"), row.linear_reason()) {
            (Some(reason), _) => format!("Exception. {reason}"),
            (None, Some(reason)) => format!("Linear. {reason}"),
            (None, None) => "Constant".to_owned(),
        };
        text += &format!("| {name} | {} | {growth} |\n", cells.join(" | "));
    }
    std::fs::write(PATH, text).unwrap();
}

/// Measures both sizes, and requires that every request succeeds. Returns a description of each problem by
/// its request or key.
async fn problems(plan: Plan<'_>) -> BTreeMap<String, String> {
    let (usual, large) = Box::pin(sweep::measure(plan, SIZE_FACTOR)).await;
    let comparisons = compare(plan, &usual, &large);
    if plan.is_full && std::env::var_os("TIM_WRITE_COSTS").is_some() {
        publish(&comparisons);
    }
    let mut problems = BTreeMap::new();
    for row in &comparisons {
        if row.is_excessive() && row.reason("exceptions").is_none() {
            let key = format!("{} {}", row.name, row.request);
            problems.insert(key, format!("grows with the data: {row}"));
        }
    }
    if plan.is_full {
        for key in outdated(&comparisons) {
            let problem = format!("remove it from round_trips/growth.txt: {key}");
            problems.insert(key.to_owned(), problem);
        }
    }
    for problem in problems.values() {
        eprintln!("{problem}");
    }
    let mut failures = Vec::new();
    for (size, samples) in [("usual", &usual), ("large", &large)] {
        for sample in samples {
            if let Some(failure) = &sample.failure {
                let request = &sample.request;
                failures.push(format!(
                    "fails at the {size} size: {request}\n    {failure:.1000}"
                ));
            }
        }
    }
    for name in unswept(plan, &large) {
        failures.push(format!("has no request in round_trips/requests.txt: {name}"));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    problems
}

async fn check(usual: Size, is_full: bool) {
    let keys = |section: &str| Vec::from_iter(declared(section).into_iter().map(|(key, _)| key));
    let scans = keys("scans");
    // These take most of the time, and only the full test can judge their costs.
    let mut skipped = if is_full {
        Vec::new()
    } else {
        [keys("scans"), keys("exceptions")].concat()
    };
    let prerequisites = keys("prerequisites");
    skipped.retain(|key| !prerequisites.contains(key));
    let plan = Plan {
        usual,
        is_full,
        scans: &scans,
        skipped: &skipped,
    };
    let mut found = Box::pin(problems(plan)).await;
    // Jobs start at random times, and are charged to the request of that moment. Real growth repeats.
    for _ in 1..MEASUREMENTS_MAX {
        if found.is_empty() {
            break;
        }
        eprintln!("measuring again");
        let again = Box::pin(problems(plan)).await;
        found.retain(|key, _| again.contains_key(key));
    }
    let keys = Vec::from_iter(found.into_keys());
    assert!(keys.is_empty(), "see above for the costs of these: {keys:#?}");
}

#[tim_macros::scenario]
#[ignore = "needs a database server"]
async fn no_request_grows_with_the_data() {
    check(SMALL, false).await;
}

#[tim_macros::scenario]
#[ignore = "needs a database server"]
async fn full_no_request_grows_with_ten_thousand_conversations() {
    check(FULL, true).await;
}
