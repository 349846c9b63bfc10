//! Renders a repartition as text.

use super::document::{CopyProgress, NextStep, RepartitionDocument};
use crate::quantity::{count, long_duration};
use crate::table::{WIDTH_MAX, wrap};
use jiff::Timestamp;

/// Width of a field's label, including the gap after it.
const LABEL_WIDTH: usize = 10;
/// Width of the progress bar, without its brackets.
const BAR_WIDTH: usize = 20;

/// The output of `tim repartition status`.
pub(super) fn lines(document: &RepartitionDocument, now: Timestamp) -> Vec<String> {
    let RepartitionDocument {
        name,
        phase,
        operation,
        first_slot,
        ..
    } = document;
    let databases = match (&document.source, &document.target) {
        (Some(source), Some(target)) if source == target => format!(", within {target}"),
        (Some(source), Some(target)) => format!(", {source} → {target}"),
        (None, Some(target)) => format!(" → {target}"),
        _ => String::new(),
    };
    let mut lines = vec![format!(
        "{name}   {phase}   {operation} at slot {first_slot}{databases}"
    )];
    if let Some(reason) = &document.reason {
        lines.extend(field("State", reason));
    }
    let progress = &document.progress;
    if progress.percent >= 0 {
        lines.push(format!(
            "  {:LABEL_WIDTH$}{} {}",
            "Copy",
            bar(progress.percent),
            figures(progress)
        ));
    }
    let throttle = match document.settings.rows_per_second {
        0 => "none".to_owned(),
        rows => format!("{} rows/s", count(rows.into())),
    };
    lines.extend(field("Throttle", &throttle));
    lines.extend(field("Cutover", &cutover(document)));
    lines.extend(field("Rollback", &rollback(document, now)));
    lines.extend(next_steps(&document.next));
    lines
}

/// A labelled value, wrapped below its label.
pub(super) fn field(label: &str, text: &str) -> Vec<String> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    let wrapped = wrap(text, WIDTH_MAX - LABEL_WIDTH - 2);
    let lines = labels
        .zip(wrapped)
        .map(|(label, line)| format!("  {label:LABEL_WIDTH$}{line}"));
    lines.collect()
}

/// One line per step. Commands are never wrapped, so that they can be pasted.
pub(super) fn next_steps(steps: &[NextStep]) -> Vec<String> {
    let line = |step: &NextStep| match &step.command {
        Some(command) => format!("{}: {command}", step.description),
        None => step.description.clone(),
    };
    steps.iter().map(line).collect()
}

/// The line that `--wait` redraws on a terminal.
pub(super) fn progress_line(document: &RepartitionDocument) -> String {
    let phase = &document.phase;
    let progress = &document.progress;
    if progress.percent < 0 {
        return phase.clone();
    }
    format!("{phase} {} {}", bar(progress.percent), figures(progress))
}

/// The line that `--wait` prints when the phase changes, and without a terminal also for each tenth of the
/// copy.
pub(super) fn event_line(document: &RepartitionDocument, now: Timestamp) -> String {
    let progress = &document.progress;
    let mut parts = vec![format!("{} {}", document.name, document.phase)];
    if (0..100).contains(&progress.percent) {
        parts[0] += &format!(" {} %", progress.percent);
        parts.extend(progress.eta_seconds.map(eta));
    }
    if let (Some(_), Some(millis)) = (&document.switched_at, document.write_pause_millis) {
        parts.push(format!("write pause {millis} ms"));
    }
    parts.extend(time_left(document, now).map(|left| format!("rollback open for {left}")));
    let reason = document.reason.as_ref().map(|reason| format!(": {reason}"));
    parts.join(", ") + &reason.unwrap_or_default()
}

fn bar(percent: i32) -> String {
    let filled = usize::try_from(percent).unwrap_or(0).min(100) * BAR_WIDTH / 100;
    format!("[{:-<BAR_WIDTH$}]", "#".repeat(filled))
}

/// Formats the progress. The most useful values come first, because a narrow terminal cuts the line.
fn figures(progress: &CopyProgress) -> String {
    let mut parts = vec![format!("{} %", progress.percent)];
    parts.extend(progress.eta_seconds.map(eta));
    let copied = count(progress.rows_copied);
    parts.push(match progress.rows_estimated {
        Some(total) if progress.percent < 100 => format!("{copied} of {} rows", count(total)),
        _ => format!("{copied} rows"),
    });
    parts.extend(progress.rows_per_second.map(|rate| format!("{}/s", count(rate))));
    parts.join(", ")
}

fn eta(seconds: u64) -> String {
    format!("ETA {}", long_duration(seconds))
}

fn cutover(document: &RepartitionDocument) -> String {
    let settings = &document.settings;
    match (&document.switched_at, document.write_pause_millis) {
        (Some(time), Some(millis)) => format!("at {time}, with a write pause of {millis} ms"),
        _ if !settings.manual_cutover => "automatic".to_owned(),
        _ if settings.approved => "manual, approved".to_owned(),
        _ => "manual, not approved".to_owned(),
    }
}

fn rollback(document: &RepartitionDocument, now: Timestamp) -> String {
    let window = document.settings.rollback_window_seconds;
    match (time_left(document, now), &document.rollback_deadline) {
        (Some(left), Some(deadline)) => format!("open for {left}, until {deadline}"),
        _ if window == 0 || document.switched_at.is_some() || document.completion_time.is_some() => {
            "not available".to_owned()
        }
        _ => format!("for {} after the cutover", long_duration(window.into())),
    }
}

/// Time until the rollback window closes.
fn time_left(document: &RepartitionDocument, now: Timestamp) -> Option<String> {
    let deadline: Timestamp = document.rollback_deadline.as_ref()?.parse().ok()?;
    let seconds = u64::try_from(deadline.duration_since(now).as_secs()).unwrap_or(0);
    Some(long_duration(seconds))
}
