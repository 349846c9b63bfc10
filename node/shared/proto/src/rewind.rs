//! Combines and words the nodes' reports of a rewind: a restore, or a failover that may have lost commits.

use crate::control::v1::{RewindStatus, RewoundDatabase};
use jiff::Timestamp;

/// How long a repaired and confirmed rewind is shown.
const SHOWN_SECONDS: i64 = 7 * 86_400;

/// Returns the report of the node that knows most. The others catch up within seconds, unless they cannot
/// reach a database.
pub fn latest<'a>(reports: impl IntoIterator<Item = &'a RewindStatus>) -> Option<&'a RewindStatus> {
    let known = |one: &&RewindStatus| {
        let progress = (one.epoch, one.repaired, one.acknowledged, !one.state.is_empty());
        (
            progress,
            one.n_lost_accounts,
            one.databases.len(),
            percent(one),
            one.awaits_replay,
        )
    };
    reports.into_iter().max_by_key(known)
}

/// Returns the time at which the rewind was declared.
pub fn time(rewind: &RewindStatus) -> Timestamp {
    Timestamp::from_second(rewind.epoch.cast_signed()).unwrap_or_default()
}

/// Returns the time up to which a database has all commits, rounded down to a second.
pub fn intact_until(database: &RewoundDatabase) -> Option<Timestamp> {
    Timestamp::from_second(database.intact_until_unix_ms? / 1_000).ok()
}

/// Returns what happened to which database, and the time up to which each is intact.
pub fn events(rewind: &RewindStatus) -> String {
    let same = |one: &RewoundDatabase, other: &RewoundDatabase| {
        one.cause == other.cause && intact_until(one) == intact_until(other)
    };
    let groups = rewind.databases.chunk_by(same).map(|group| {
        let names: Vec<&str> = group.iter().map(|database| database.name.as_str()).collect();
        let event = match group[0].cause.as_str() {
            "return" => return format!("{} returned", names.join(", ")),
            "restore" => "restored",
            "lostCommits" => "lost commits",
            "failover" => "failed over",
            _ => "went back in time",
        };
        let loss = intact_until(&group[0]).map_or_else(
            || "loss unknown".to_owned(),
            |time| format!("intact until {time}"),
        );
        format!("{} {event} ({loss})", names.join(", "))
    });
    match groups.collect::<Vec<_>>().join(", ") {
        text if text.is_empty() => "a database went back in time".to_owned(),
        text => text,
    }
}

/// Returns the state of the repair. It advances in tenths, so that a condition is rewritten only a few times.
pub fn repair(rewind: &RewindStatus) -> String {
    if rewind.repaired {
        "repair complete".to_owned()
    } else {
        format!("repair at {} %", percent(rewind) / 10 * 10)
    }
}

/// Returns whether the nodes keep what the rewind has left behind, in case the newer database returns.
pub fn is_unconfirmed(rewind: &RewindStatus) -> bool {
    rewind.state == "unconfirmed"
}

/// Returns whether the rewind is acknowledged or undone.
pub fn is_closed(rewind: &RewindStatus) -> bool {
    !is_unconfirmed(rewind) && (rewind.acknowledged || rewind.state == "undone")
}

/// Returns the end of the grace period.
pub fn confirms_at(rewind: &RewindStatus) -> Option<Timestamp> {
    Timestamp::from_second(rewind.confirms_at_unix_seconds?.cast_signed()).ok()
}

/// Returns the state of the repair, and what a confirmation would give up.
pub fn outcome(rewind: &RewindStatus) -> String {
    let mut parts = vec![repair(rewind)];
    if rewind.awaits_replay {
        parts.push("clients wait for the withdrawal log".to_owned());
    }
    if is_unconfirmed(rewind) {
        parts.extend(
            rewind
                .diverged
                .then(|| "its copy has diverged (keep the copy)".to_owned()),
        );
        parts.extend(
            rewind
                .n_lost_accounts
                .map(|count| format!("lost accounts: {count}")),
        );
        let until = confirms_at(rewind).map(|time| format!(" until {time}"));
        parts.push(format!("unconfirmed{}", until.unwrap_or_default()));
    } else if rewind.state == "undone" {
        parts.push("nothing is lost".to_owned());
    } else if rewind.acknowledged {
        parts.push("confirmed".to_owned());
    }
    parts.join(", ")
}

/// Returns the time, events and outcome in one sentence.
pub fn summary(rewind: &RewindStatus) -> String {
    format!("at {}, {}; {}", time(rewind), events(rewind), outcome(rewind))
}

/// Returns whether a rewind is shown even if it is repaired and confirmed.
pub fn is_recent(epoch: u64, now_seconds: i64) -> bool {
    now_seconds.saturating_sub_unsigned(epoch) < SHOWN_SECONDS
}

/// Returns the administrator's choices for an unconfirmed rewind.
pub fn advice(diverged: bool) -> &'static str {
    if diverged {
        "To go on without what only the copy has, run tim acknowledge."
    } else {
        "If a DSN is wrong, correct it. To accept the loss, run tim acknowledge."
    }
}

fn percent(rewind: &RewindStatus) -> u32 {
    (rewind.repair_progress * 100.0) as u32
}
