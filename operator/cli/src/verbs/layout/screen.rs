//! Renders a layout and its plan as text.

use super::{DeclaredLayout, LayoutDocument};
use crate::quantity::{bytes, long_duration};
use crate::table::{Align, Table, wrap};
use crate::terminal::sanitize;
use jiff::Timestamp;
use tim_crds::SLOT_COUNT;
use tim_crds::cluster::{BalancePlan, BalanceStatus, Range};

const WIDTH_MAX: usize = 80;
/// The slots that one character of the picture stands for.
const COLUMN_SLOTS: u32 = SLOT_COUNT / 64;

pub(super) fn lines(document: &LayoutDocument, now: Timestamp) -> Vec<String> {
    if let Some(status) = &document.balance {
        return balanced(status, &document.map, now);
    }
    let state = document.declarative.as_ref().map_or_else(
        || "data moves only on request".to_owned(),
        |declared| sanitize(&declared.message),
    );
    let mut lines = wrap(&format!("{:?}: {state}", document.mode), WIDTH_MAX);
    lines.push(String::new());
    if document.map.is_empty() {
        lines.push("The map is not reported yet, or has more than 256 ranges. See tim status.".to_owned());
    } else {
        lines.extend(slots(document).lines());
        lines.push(String::new());
        lines.push(format!("Now      {}", picture(&document.map)));
    }
    if let Some(declared) = document.declarative.as_ref().filter(|declared| !declared.reached) {
        lines.extend(steps(declared));
    }
    lines
}

/// Lists each database's slots. The nodes measure the data only in Balanced mode.
fn slots(document: &LayoutDocument) -> Table {
    let map = &document.map;
    let mut names: Vec<&String> = document.databases.iter().collect();
    for range in map {
        if !names.contains(&&range.database) {
            names.push(&range.database);
        }
    }
    let mut table = Table::new(&[
        ("DATABASE", Align::Left),
        ("SHARE OF SLOTS", Align::Right),
        ("SLOTS", Align::Left),
    ]);
    for name in names {
        let ends = map.iter().skip(1).map(|next| next.from).chain([SLOT_COUNT]);
        let own = map.iter().zip(ends).filter(|(range, _)| range.database == *name);
        let own: Vec<(u32, u32)> = own.map(|(range, until)| (range.from, until)).collect();
        let count: u32 = own.iter().map(|(from, until)| until.saturating_sub(*from)).sum();
        let listed: Vec<String> = own
            .iter()
            .map(|(from, until)| format!("{from}–{}", until.saturating_sub(1)))
            .collect();
        table.row([
            name.clone(),
            format!("{:.1}%", 100.0 * f64::from(count) / f64::from(SLOT_COUNT)),
            if listed.is_empty() {
                "-".to_owned()
            } else {
                listed.join(", ")
            },
        ]);
    }
    table
}

fn steps(declared: &DeclaredLayout) -> Vec<String> {
    let mut lines = vec![format!("Planned  {}", picture(&declared.layout))];
    if !declared.steps.is_empty() {
        lines.extend([String::new(), "Remaining steps:".to_owned()]);
        lines.extend(declared.steps.iter().map(|step| format!("  {}", sanitize(step))));
    }
    let more = declared.remaining.saturating_sub(declared.steps.len());
    if more > 0 {
        lines.push(format!("  and {more} more"));
    }
    lines
}

fn balanced(status: &BalanceStatus, map: &[Range], now: Timestamp) -> Vec<String> {
    let mut lines = wrap(
        &format!("{:?}: {}", status.state, sanitize(&status.message)),
        WIDTH_MAX,
    );
    if let Some(hold) = status.hold.as_ref().filter(|hold| **hold != status.message) {
        lines.extend(wrap(&format!("On hold: {}", sanitize(hold)), WIDTH_MAX));
    }
    let mut table = Table::new(&[
        ("DATABASE", Align::Left),
        ("DATA", Align::Right),
        ("SHARE", Align::Right),
        ("TARGET", Align::Right),
        ("PLANNED", Align::Right),
        ("DAYS UNTIL FULL", Align::Right),
    ]);
    let percent = |value: f64| format!("{value:.1}%");
    for database in &status.databases {
        table.row([
            database.name.clone(),
            bytes(database.bytes),
            percent(database.percent),
            percent(database.target_percent),
            database.planned_percent.map_or_else(|| "-".to_owned(), percent),
            database
                .days_until_full
                .map_or_else(|| "-".to_owned(), |days| days.to_string()),
        ]);
    }
    lines.push(String::new());
    lines.extend(table.lines());
    lines.push(String::new());
    if !map.is_empty() {
        lines.push(format!("Now      {}", picture(map)));
    }
    if let Some(planned) = &status.plan {
        lines.push(format!("Planned  {}", picture(&planned.layout)));
        lines.push(String::new());
        lines.extend(plan(planned, now));
    }
    lines
}

/// Lists the moves, and then the progress, the sample's time and the warnings.
pub(super) fn plan(plan: &BalancePlan, now: Timestamp) -> Vec<String> {
    let size = with_unit(plan.bytes);
    let duration = long_duration(plan.seconds);
    let mut lines = vec![format!("{} moves about {size} in about {duration}:", plan.id)];
    lines.extend(plan.moves.iter().map(|one| {
        let size = with_unit(one.bytes);
        let last = one.until.saturating_sub(1);
        let state = match one.percent {
            None => String::new(),
            Some(100..) => "  done".to_owned(),
            Some(percent) => format!("  running, {percent}%"),
        };
        format!(
            "  {} → {}  slots {}–{last}  {size}{state}",
            one.source, one.target, one.from
        )
    }));
    lines.extend(progress(plan));
    if let Some(sampled) = &plan.sampled_at {
        let age = u64::try_from(now.duration_since(sampled.0).as_secs()).unwrap_or(0);
        let time = sampled.0.strftime("%Y-%m-%d %H:%M:%S");
        lines.push(format!(
            "Sizes were sampled at {time} UTC, {} ago.",
            long_duration(age)
        ));
    }
    for warning in &plan.warnings {
        lines.extend(wrap(&format!("Warning: {}", sanitize(warning)), WIDTH_MAX));
    }
    lines
}

/// Returns the progress over all moves, once the plan has begun.
pub(super) fn progress(plan: &BalancePlan) -> Option<String> {
    let percent = plan.percent?;
    let done = plan.moves.iter().filter(|one| one.percent >= Some(100)).count();
    Some(format!(
        "Progress: {percent}%, {done} of {} moves done",
        plan.moves.len()
    ))
}

/// Formats a size for a sentence, in which a bare number would be unclear.
fn with_unit(size: u64) -> String {
    if size < 1_024 {
        format!("{size} bytes")
    } else {
        bytes(size)
    }
}

/// Draws the ranges to scale. A range gets its database's name if that fits.
fn picture(layout: &[Range]) -> String {
    let column = |slot: u32| ((slot + COLUMN_SLOTS / 2) / COLUMN_SLOTS) as usize;
    let ends = layout.iter().skip(1).map(|next| next.from).chain([SLOT_COUNT]);
    let segments = layout.iter().zip(ends).filter_map(|(range, until)| {
        let width = column(until).checked_sub(column(range.from) + 1)?;
        let label = if range.database.len() <= width {
            range.database.as_str()
        } else {
            ""
        };
        Some(format!("|{label:-^width$}"))
    });
    segments.chain(["|".to_owned()]).collect()
}
