//! The table of docs/reference/round-trips.md, and the names of its rows.

use super::Engine;
use crate::model::tenants::table::{Line, Route, SUBCOMMANDS, constants};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use tim_wire::Command;
use tim_wire::extension::op;

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/round-trips.md");
const HEADER: &str =
    "| Request | Limit | PostgreSQL | PgBouncer | MariaDB | Exception |\n|---|---|---|---|---|---|\n";

static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(Route::all);

/// The cells of each row by its name.
type Rows = BTreeMap<String, [String; 5]>;

/// The cell that says why a row exceeds its limit. It is written by hand.
const EXCEPTION: usize = 4;

pub(super) fn operation(name: &str) -> String {
    format!("Operation `{name}`")
}

pub(super) fn command(command: Command) -> String {
    format!("Command {} `{command:?}`", command.number())
}

fn route(route: &Route) -> String {
    format!("Route `{}` {}", route.path, route.method)
}

/// Returns the route that a line calls, if it calls one.
pub(super) fn route_of(line: &Line) -> Option<&'static Route> {
    ROUTES.iter().find(|route| line.calls(route))
}

/// Returns the row that a line counts for.
pub(super) fn name(line: &Line) -> String {
    let target = line.request.split(' ').next().unwrap();
    if target.contains(':') {
        return route(route_of(line).unwrap());
    }
    let Ok(number) = target.parse::<u8>() else {
        let suffix = if line.actor == "fetch" {
            ", without a session"
        } else {
            ""
        };
        return operation(target) + suffix;
    };
    let field = |key: &str| {
        line.request
            .split_once(&format!("\"{key}\":"))?
            .1
            .split([',', '}'])
            .next()
    };
    let kinds = SUBCOMMANDS.iter().find(|(command, ..)| *command == number);
    let kind = kinds.and_then(|(_, key, module)| {
        constants(module)
            .into_iter()
            .find(|(_, value)| field(key) == Some(value))
    });
    let name = command(Command::from_number(number).unwrap());
    match (kind, field("odType")) {
        (Some((kind, _)), _) => format!("{name}, `{kind}`"),
        (_, Some(kind)) => format!("{name}, `odType` {kind}"),
        _ => name,
    }
}

/// Returns the text before the table, and the rows.
fn read() -> (String, Rows) {
    let page = std::fs::read_to_string(PATH).unwrap();
    let (text, table) = page.split_once(HEADER).unwrap();
    let rows = table.lines().map(|line| {
        let mut cells = line.split('|').skip(1).map(|cell| cell.trim().to_owned());
        (
            cells.next().unwrap(),
            std::array::from_fn(|_| cells.next().unwrap()),
        )
    });
    (text.to_owned(), rows.collect())
}

/// Compares the page with each row's limit and count, or updates it. Returns the rows that differ, with their
/// published counts.
pub(super) fn check(engine: Engine, measured: &BTreeMap<String, (usize, usize)>) -> BTreeMap<String, String> {
    let _lock = lock();
    let (text, mut published) = read();
    let column = 1 + engine as usize;
    let mut differences = BTreeMap::new();
    let mut page = text + HEADER;
    for (name, (limit, count)) in measured {
        let old = published.remove(name).unwrap_or_default();
        let mut new = old.clone();
        // The count of a scan depends on the stored data, and on the order of random IDs.
        new[column] = if old[EXCEPTION].starts_with("Scans") {
            "varies".to_owned()
        } else {
            count.to_string()
        };
        if engine == Engine::Postgres {
            new[0] = limit.to_string();
        }
        page += &format!("| {name} | {} |\n", new.join(" | "));
        if new != old {
            differences.insert(name.clone(), old[column].clone());
        }
    }
    differences.extend(
        published
            .into_iter()
            .map(|(name, old)| (name, old[column].clone())),
    );
    if std::env::var_os("TIM_WRITE_ROUND_TRIPS").is_some() {
        std::fs::write(PATH, page).unwrap();
        differences.clear();
    }
    differences
}

/// Returns the rows that may exceed their limits. Their published counts still bind them.
pub(super) fn exceptions() -> Vec<String> {
    let _lock = lock();
    let (_, mut rows) = read();
    rows.retain(|_, cells| !cells[EXCEPTION].is_empty());
    rows.into_keys().collect()
}

/// The engines' tests run at once.
fn lock() -> std::fs::File {
    let file = std::fs::File::open(PATH).unwrap();
    file.lock().unwrap();
    file
}

/// Returns the start of a row's name for each command, operation, route and probe.
pub(super) fn required() -> Vec<String> {
    // A confirmation has no response, and only the server sends the others.
    let commands = Command::ALL
        .into_iter()
        .filter(|command| ![12, 18, 20].contains(&command.number()));
    let probes = super::probes();
    let mut names = Vec::from_iter(op::ALL.iter().copied().map(operation));
    names.extend(
        commands
            .map(command)
            .chain(ROUTES.iter().map(route))
            .chain(probes.iter().map(name)),
    );
    names
}

#[test]
fn every_operation_and_route_has_a_row() {
    let mut missing = required();
    let (_, rows) = read();
    missing.retain(|name| !rows.keys().any(|row| row.starts_with(name)));
    assert!(
        missing.is_empty(),
        "add requests to tenants/probes.txt or round_trips/requests.txt, and run `{}`: {missing:#?}",
        super::UPDATE
    );
}
