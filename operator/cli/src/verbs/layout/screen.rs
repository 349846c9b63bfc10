//! Renders a balanced layout as text.

use super::LayoutDocument;
use crate::quantity::{bytes, long_duration};
use crate::table::{Align, Table, wrap};
use crate::terminal::sanitize;
use tim_crds::SLOT_COUNT;
use tim_crds::cluster::{BalancePlan, Range};

const WIDTH_MAX: usize = 80;
/// The slots that one character of the picture stands for.
const COLUMN_SLOTS: u32 = SLOT_COUNT / 64;

pub(super) fn lines(document: &LayoutDocument) -> Vec<String> {
    let status = &document.balance;
    let mut lines = wrap(
        &format!("{:?}: {}", status.state, sanitize(&status.message)),
        WIDTH_MAX,
    );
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
    if !document.map.is_empty() {
        lines.push(format!("Now      {}", picture(&document.map)));
    }
    if let Some(plan) = &status.plan {
        lines.push(format!("Planned  {}", picture(&plan.layout)));
        lines.push(String::new());
        lines.extend(moves(plan));
    }
    lines
}

pub(super) fn moves(plan: &BalancePlan) -> Vec<String> {
    let size = with_unit(plan.bytes);
    let duration = long_duration(plan.seconds);
    let mut lines = vec![format!("{} moves about {size} in about {duration}:", plan.id)];
    lines.extend(plan.moves.iter().map(|one| {
        let size = with_unit(one.bytes);
        let last = one.until.saturating_sub(1);
        format!(
            "  {} → {}  slots {}–{last}  {size}",
            one.source, one.target, one.from
        )
    }));
    lines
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
