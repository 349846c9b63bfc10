//! The screen of `tim status`.

use super::Verdict;
use super::document::{FeatureLevel, NodeRow, StatusDocument};
use crate::quantity::{bytes, count, long_duration, milliseconds, rate};
use crate::table::{Align, Table, WIDTH_MAX, wrap};
use crate::terminal::{Colour, Painted};
use jiff::Timestamp;
use tim_catalogue::{
    kubernetes::CANARY_FAILED,
    kubernetes_rollout::{CANARY_UNTESTED, REVOCATION_PENDING},
    repartition::DATABASE_UNUSED,
    storage::DATABASE_EMPTY,
};

/// How much to show.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Detail {
    /// Whether to show the nodes' addresses.
    pub wide: bool,
    /// Whether to show conditions and certificates.
    pub verbose: bool,
}

/// Renders the status. Only a bootstrap address may exceed the width limit.
pub fn lines(status: &StatusDocument, detail: Detail, now: Timestamp) -> Vec<String> {
    let mut lines = headline(status);
    lines.push(String::new());
    lines.extend(nodes(status, detail));
    lines.push(String::new());
    lines.extend(partitions(status));
    lines.push(String::new());
    lines.extend(super::data_centers::lines(&status.data_centers));
    lines.extend(status.federation.iter().flat_map(super::federation::lines));
    lines.extend(footer(status, now));
    lines.extend(rollout(status));
    lines.extend(layout(status));
    lines.extend(super::managed::lines(&status.managed_databases, status.verdict));
    if let Some(rewind) = &status.rewind {
        lines.extend(super::rewind::lines(rewind, detail.verbose, now));
    }
    lines.extend(production(status));
    lines.extend(status.exposure.iter().flat_map(super::advice::lines));
    lines.extend(super::capacity::lines(&status.capacity));
    lines.extend(super::history::lines(&status.packed_history));
    lines.extend(super::jobs::lines(&status.jobs));
    lines.extend(super::tasks::lines(&status.failing_tasks));
    lines.extend(super::slow_requests::lines(&status.slow_requests, detail.verbose));
    if detail.verbose || status.verdict == Verdict::Unknown && !status.conditions.is_empty() {
        lines.extend(conditions(status));
    }
    lines
}

pub fn colour(verdict: Verdict) -> Colour {
    match verdict {
        Verdict::Healthy => Colour::Good,
        Verdict::Progressing | Verdict::Paused => Colour::Caution,
        Verdict::Degraded | Verdict::Unavailable | Verdict::Unknown => Colour::Bad,
    }
}

fn headline(status: &StatusDocument) -> Vec<String> {
    let code = status
        .code
        .as_ref()
        .map_or_else(String::new, |code| format!("[{code}, tim explain {code}]"));
    let word = Painted::new(status.verdict.word(), colour(status.verdict));
    let indent = status.cluster.chars().count() + 3;
    let before = indent + status.verdict.word().len() + 3;
    let fits = |text: &str| before + text.chars().count() <= WIDTH_MAX;
    let whole = format!("{}   {code}", status.reason);
    let mut below = Vec::new();
    let first = if fits(whole.trim_end()) {
        whole.trim_end().to_owned()
    } else {
        // Never split the error code: it gets its own line if the reason fills the first.
        let mut reason = wrap(&status.reason, WIDTH_MAX - before).into_iter();
        let first = reason.next().unwrap_or_default();
        below.extend(wrap(&reason.collect::<Vec<_>>().join(" "), WIDTH_MAX - indent));
        below.push(code);
        first
    };
    let mut lines = vec![format!("{}   {word}   {first}", status.cluster)];
    lines.extend(
        below
            .iter()
            .filter(|line| !line.is_empty())
            .map(|line| format!("{:indent$}{line}", "")),
    );
    lines.extend(
        wrap(&status.meaning, WIDTH_MAX - indent)
            .into_iter()
            .map(|line| format!("{:indent$}{line}", "")),
    );
    let about = format!(
        "{} · clusterId {} · as of {}",
        status.target,
        status.cluster_id,
        clock_time(&status.observed_at)
    );
    lines.extend(
        wrap(&about, WIDTH_MAX)
            .into_iter()
            .map(|line| Painted::new(line, Colour::Quiet).to_string()),
    );
    lines
}

fn clock_time(rfc3339: &str) -> String {
    rfc3339
        .parse::<Timestamp>()
        .map(|time| {
            time.to_zoned(jiff::tz::TimeZone::system())
                .strftime("%H:%M:%S")
                .to_string()
        })
        .unwrap_or_default()
}

fn nodes(status: &StatusDocument, detail: Detail) -> Vec<String> {
    if status.nodes.is_empty() {
        return vec!["The cluster is scaled to zero.".into()];
    }
    let with_pid = status.nodes.iter().any(|node| node.pid.is_some());
    let with_zone = status
        .nodes
        .iter()
        .any(|node| node.zone.as_ref().is_some_and(|zone| !zone.is_empty()));
    let columns = [
        (true, ("NODE", Align::Left)),
        (with_pid, ("PID", Align::Right)),
        (true, ("STATE", Align::Left)),
        (with_zone, ("ZONE", Align::Left)),
        (true, ("VERSION", Align::Left)),
        (true, ("SESSIONS", Align::Right)),
        (true, ("MSG/S", Align::Right)),
        (true, ("ACK P99", Align::Right)),
        (true, ("LAG", Align::Right)),
        (true, ("MEM", Align::Right)),
        (true, ("UP", Align::Left)),
        (true, ("NOTE", Align::Left)),
    ];
    let shown = |index: usize| columns[index].0;
    let titles: Vec<_> = columns
        .iter()
        .filter(|column| column.0)
        .map(|column| column.1)
        .collect();
    let mut table = Table::new(&titles);
    for node in &status.nodes {
        let cells = [
            node.name.clone(),
            or_dash(node.pid),
            Painted::new(shown_state(node).to_owned(), state_colour(node)).to_string(),
            node.zone.clone().unwrap_or_else(dash),
            node.version.clone().unwrap_or_else(dash),
            node.sessions.map_or_else(dash, count),
            node.messages_per_second.map_or_else(dash, rate),
            node.ack_p99_milliseconds.map_or_else(dash, milliseconds),
            node.lag.map_or_else(dash, count),
            node.resident_bytes.map_or_else(dash, bytes),
            node.uptime_seconds.map_or_else(dash, long_duration),
            node.note.clone(),
        ];
        let cells = cells.into_iter().enumerate().filter(|(index, _)| shown(*index));
        table.row(cells.map(|(_, cell)| cell));
    }
    let mut lines = table.lines();
    if detail.wide {
        lines.push(String::new());
        lines.extend(addresses(status));
    }
    lines
}

fn addresses(status: &StatusDocument) -> Vec<String> {
    let mut table = Table::new(&[
        ("NODE", Align::Left),
        ("CLIENT URL", Align::Left),
        ("ADMIN", Align::Left),
    ]);
    for node in &status.nodes {
        table.row([
            node.name.clone(),
            node.client_url.clone().unwrap_or_else(dash),
            node.admin_url.clone().unwrap_or_else(dash),
        ]);
    }
    table.lines()
}

fn shown_state(node: &NodeRow) -> &str {
    if node.cut_off { "cut off" } else { &node.state }
}

fn state_colour(node: &NodeRow) -> Colour {
    match shown_state(node) {
        "serving" => Colour::Good,
        "joining" | "draining" | "left" => Colour::Caution,
        _ => Colour::Bad,
    }
}

fn partitions(status: &StatusDocument) -> Vec<String> {
    if status.partitions.is_empty() {
        return vec!["No node has reported the partition map yet.".into()];
    }
    let mut table = Table::new(&[
        ("PARTITION", Align::Left),
        ("SLOTS", Align::Right),
        ("DATABASE", Align::Left),
        ("KIND", Align::Left),
        ("STATE", Align::Left),
        ("SIZE", Align::Right),
        ("COMMIT P99", Align::Right),
        ("EPOCH", Align::Right),
    ]);
    for range in &status.partitions {
        let colour = match range.state.as_str() {
            "ok" => Colour::Good,
            "repairing" | "slow" => Colour::Caution,
            _ => Colour::Bad,
        };
        table.row([
            format!("{} … {}", range.from, range.to),
            count(u64::from(range.to - range.from) + 1),
            range.database.clone(),
            range.kind.clone(),
            Painted::new(range.state.clone(), colour).to_string(),
            range.size_bytes.map_or_else(dash, bytes),
            range.commit_p99_milliseconds.map_or_else(dash, milliseconds),
            range.epoch.to_string(),
        ]);
    }
    table.lines()
}

fn footer(status: &StatusDocument, now: Timestamp) -> Vec<String> {
    let room = match &status.no_room_because {
        None if status.room_to_lose_a_node => "yes".to_owned(),
        None => "no".to_owned(),
        Some(reason) => format!("no ({reason})"),
    };
    let certificates = status
        .certificates_not_after
        .as_ref()
        .and_then(|time| time.parse::<Timestamp>().ok())
        .map_or_else(String::new, |end| {
            format!(
                "   Certificates: {} d.",
                (end.as_second() - now.as_second()) / 86_400
            )
        });
    let repartition = status.repartitions.first().map_or_else(
        || "none".to_owned(),
        |running| {
            let percent = if running.percent >= 0 {
                format!(" {} %", running.percent)
            } else {
                String::new()
            };
            let eta = running
                .eta_seconds
                .map(|seconds| format!(", ETA {}", long_duration(seconds)));
            let others = match status.repartitions.len() - 1 {
                0 => String::new(),
                count => format!(", and {count} more"),
            };
            format!(
                "{} {}{percent}{}{others}",
                running.name,
                running.phase,
                eta.unwrap_or_default()
            )
        },
    );
    let health = format!("Tolerates node loss: {room}.{certificates}");
    let repartition = format!("Repartition: {repartition}.");
    let joined = format!("{health}   {repartition}");
    let mut lines = if crate::terminal::width(&joined) <= WIDTH_MAX {
        vec![joined]
    } else {
        vec![health, repartition]
    };
    if let Some(reason) = status
        .repartitions
        .first()
        .and_then(|running| running.reason.as_ref())
    {
        lines.extend(
            wrap(reason, WIDTH_MAX - 2)
                .into_iter()
                .map(|line| format!("  {line}")),
        );
    }
    lines.extend(status.feature_level.map(|level| {
        let FeatureLevel {
            active,
            supported,
            hold,
        } = level;
        let available = if supported > active {
            format!(" of {supported}")
        } else {
            String::new()
        };
        let held = hold.map_or_else(String::new, |hold| {
            format!(" (upgrade.hold_feature_level = {hold})")
        });
        format!("Feature level: {active}{available}{held}.")
    }));
    lines
}

/// Shows a layout that is not at rest, and a database that nothing will fill.
fn layout(status: &StatusDocument) -> Vec<String> {
    let reasons = [
        "Uneven",
        "AwaitingApproval",
        "Waiting",
        "Moving",
        "Halted",
        "Converging",
        DATABASE_UNUSED.reason,
    ];
    // The operator learns of a refill after the nodes.
    let is_refilled = |message: &str| {
        status.partitions.iter().any(|row| {
            let lost = format!("{} database {} is lost", DATABASE_EMPTY.code, row.database);
            message.starts_with(&lost) && !["lost", "unreachable"].contains(&row.state.as_str())
        })
    };
    status
        .conditions
        .iter()
        .filter(|condition| ["LayoutDiffers", "DatabasesUsed"].contains(&condition.kind.as_str()))
        .filter(|condition| reasons.contains(&condition.reason.as_str()))
        .filter(|condition| !is_refilled(&condition.message))
        .flat_map(|condition| {
            wrap(
                &format!("Layout: {}. See tim layout.", condition.message),
                WIDTH_MAX,
            )
        })
        .collect()
}

/// Shows a failed or untested canary and a pending revocation, which the nodes do not know of.
fn rollout(status: &StatusDocument) -> Vec<String> {
    [&CANARY_FAILED, &CANARY_UNTESTED, &REVOCATION_PENDING]
        .iter()
        .filter_map(|cause| {
            status
                .conditions
                .iter()
                .find(|condition| condition.reason == cause.reason)
        })
        .flat_map(|condition| wrap(&format!("Rollout: {}.", condition.message), WIDTH_MAX))
        .collect()
}

/// Shows what the cluster lacks to keep real data.
fn production(status: &StatusDocument) -> Vec<String> {
    let conditions = status.conditions.iter();
    conditions
        .filter(|condition| condition.kind == "ProductionReady" && condition.status == "False")
        .flat_map(|condition| {
            let line = format!("Not ready for production: it {}.", condition.message);
            std::iter::once(String::new()).chain(wrap(&line, WIDTH_MAX))
        })
        .collect()
}

fn conditions(status: &StatusDocument) -> Vec<String> {
    let mut table = Table::new(&[
        ("CONDITION", Align::Left),
        ("STATUS", Align::Left),
        ("REASON", Align::Left),
        ("MESSAGE", Align::Left),
    ]);
    for condition in &status.conditions {
        table.row([
            condition.kind.clone(),
            condition.status.clone(),
            condition.reason.clone(),
            condition.message.clone(),
        ]);
    }
    std::iter::once(String::new()).chain(table.lines()).collect()
}

fn dash() -> String {
    "-".into()
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(dash, |value| value.to_string())
}

#[cfg(test)]
mod tests;
