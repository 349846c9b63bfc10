//! Counts the serial database round trips of every operation and admin route, and compares them with their
//! limits and with docs/reference/round-trips.md.
//!
//! The requests are those of `tenants/probes.txt` and `round_trips/requests.txt`. `TIM_TEST_ROUND_TRIPS=TEXT`
//! prints the statements of the rows whose name contains that text. [`growth`] sends the same requests on
//! data of two sizes.

mod fixture;
mod growth;
mod meter;
mod page;
mod paging;
mod relay;
mod subject;
mod sweep;
mod wire;

use super::tenants::table::{self, Line};
use meter::Cost;
use relay::Wait;
use std::collections::BTreeMap;
use std::fmt;

const UPDATE: &str =
    "TIM_WRITE_ROUND_TRIPS=1 cargo test --test scenarios round_trips -- --ignored --skip growth";
const SEND: &str = "Command 90 `Message`, in an active conversation";

/// The limits on PostgreSQL: of a send or a read-only request, and of any other.
const FAST_LIMIT: usize = 3;
const LIMIT: usize = 10;

/// In the order of the page's columns.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Engine {
    Postgres,
    PgBouncer,
    MariaDb,
}

/// One measured request.
struct Sample {
    /// Its row of the page.
    name: String,
    request: String,
    waits: Vec<Wait>,
    /// Zero unless the subject has a meter.
    cost: Cost,
    /// The cost of the later pages, if there are any and they were requested.
    rest: Option<Cost>,
    failure: Option<String>,
}

impl Sample {
    fn round_trips(&self) -> impl Iterator<Item = &Vec<Vec<String>>> {
        self.waits.iter().filter_map(|wait| match wait {
            Wait::RoundTrip(connections) => Some(connections),
            Wait::Timer => None,
        })
    }

    fn count(&self) -> usize {
        self.round_trips().count()
    }

    fn limit(&self) -> usize {
        let is_write = |text: &String| {
            ["INSERT ", "UPDATE tim_", "DELETE ", "COMMIT"]
                .iter()
                .any(|verb| text.contains(verb))
        };
        let writes = self.round_trips().flatten().flatten().any(is_write);
        let is_login = self.name.contains("first sync") || self.name.contains("without a session");
        if is_login || (writes && self.name != SEND) {
            LIMIT
        } else {
            FAST_LIMIT
        }
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "{}: {} of {} round trips. {}",
            self.name,
            self.count(),
            self.limit(),
            self.request
        )?;
        let mut number = 0;
        for wait in &self.waits {
            let Wait::RoundTrip(connections) = wait else {
                writeln!(formatter, "      (timer)")?;
                continue;
            };
            number += 1;
            for (connection, statements) in ('a'..).zip(connections) {
                for statement in statements {
                    writeln!(formatter, "  {number:>2}{connection} {statement:.600}")?;
                }
            }
        }
        Ok(())
    }
}

fn probes() -> Vec<Line> {
    let live = table::section("live").into_iter();
    let mut starts = live.filter(|line| line.request.starts_with("startMessage"));
    let mut lines = Vec::new();
    for line in table::section("probes") {
        // The stream that it stops has timed out by then.
        if line.request.starts_with("stopMessage") {
            lines.extend(starts.next());
        }
        // An erasure needs tenants, so requests.txt has it.
        if line.actor != "exempt" && !line.request.contains("/tenants/erasure") {
            lines.push(line);
        }
    }
    lines
}

async fn check(engine: Engine) {
    let samples = Box::pin(subject::measure(engine)).await;
    let mut rows = BTreeMap::<String, (usize, usize)>::new();
    for sample in &samples {
        let (limit, count) = rows.entry(sample.name.clone()).or_default();
        *limit = sample.limit().max(*limit);
        *count = sample.count().max(*count);
    }
    let outdated = page::check(engine, &rows);
    let shown = std::env::var("TIM_TEST_ROUND_TRIPS").ok();
    let exceptions = page::exceptions();
    let mut excessive = Vec::new();
    for sample in &samples {
        let is_excessive = engine == Engine::Postgres
            && sample.count() > sample.limit()
            && !exceptions.contains(&sample.name);
        if is_excessive {
            excessive.push(&sample.name);
        }
        let is_shown = shown.as_ref().is_some_and(|text| sample.name.contains(text));
        if is_excessive || is_shown || outdated.contains_key(&sample.name) {
            eprintln!("{sample}");
        }
    }
    let failures = Vec::from_iter(samples.iter().flat_map(|sample| &sample.failure));
    assert!(failures.is_empty(), "these have failed: {failures:#?}");
    assert!(
        excessive.is_empty(),
        "these take too many round trips: {excessive:#?}"
    );
    assert!(
        outdated.is_empty(),
        "these published counts have changed; run `{UPDATE}`: {outdated:#?}"
    );
}

#[tim_macros::scenario]
#[ignore = "needs a database server"]
async fn postgres_stays_within_the_limits() {
    check(Engine::Postgres).await;
}

#[tim_macros::scenario]
#[ignore = "needs a database server"]
async fn full_pgbouncer_has_the_published_counts() {
    check(Engine::PgBouncer).await;
}

#[tim_macros::scenario]
#[ignore = "needs a database server"]
async fn full_mariadb_has_the_published_counts() {
    check(Engine::MariaDb).await;
}
