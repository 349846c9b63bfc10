//! Figures that follow from the leader's measurements: loads, shares, durations and forecasts.

use std::collections::BTreeSet;

use jiff::Timestamp;
use tim_catalogue::{
    Report,
    repartition::{DATABASE_FULL, UNEVEN},
};
use tim_crds::{
    SLOT_COUNT, TimClusterSpec, Time,
    cluster::{BalancePlan, DatabaseShare, Range},
};
use tim_proto::control::v1::SlotUsage;

use crate::{
    balance::{Capacities, Histogram, Space, USABLE, Verdict, Weights, assess},
    control_api::sample_key,
    observed::Observed,
    quantity,
    repartition::Movement,
};

/// A bucket's load is its size after this many days of its current writes.
const HORIZON_DAYS: u64 = 28;
/// Load that is spread over all slots, so that a nearly empty cluster is divided by slots and its first chats
/// move nothing.
const BASE_LOAD: u64 = 256 << 20;
/// The status keeps its figures until one has changed by this fraction.
const SHOWN_DRIFT_MAX: f64 = 0.05;
/// A smaller change of a size never counts.
pub(super) const BYTES_IGNORED: f64 = 1_048_576.0;
const FORECAST_DAYS_MAX: f64 = 3_650.0;
/// The copy's part of a repartition's duration. A rate limit slows neither the verification nor the cleanup.
const COPY_SHARE: f64 = 0.4;

pub(super) struct Measured<'a> {
    spec: &'a TimClusterSpec,
    usage: &'a SlotUsage,
    load: Vec<u64>,
    capacities: Capacities,
}

impl<'a> Measured<'a> {
    /// Returns the measurements, or why there are none.
    pub(super) fn of(observed: &'a Observed) -> Result<Self, String> {
        let mut reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
        let leader = reports
            .find(|report| report.leader)
            .ok_or("waiting for a leader of the control group")?;
        let reply = leader
            .balance
            .as_ref()
            .ok_or("waiting for the leader's measurements")?;
        if let Some(cause) = &reply.cause {
            return Err(format!("sampling has failed: {} {}", cause.code, cause.detail));
        }
        let usage = reply.usage.as_ref().filter(|usage| is_complete(usage));
        let usage = usage.ok_or("the leader is sampling the databases")?;
        let base = BASE_LOAD / usage.bytes.len() as u64;
        let buckets = usage.bytes.iter().zip(&usage.written_bytes_per_day);
        let spec = &observed.cluster.spec;
        let names = spec.databases.iter().map(|database| &database.name);
        Ok(Self {
            spec,
            usage,
            capacities: names
                .filter_map(|name| Some((name.clone(), capacity(spec, name)?)))
                .collect(),
            load: buckets
                .map(|(bytes, written)| base + bytes + HORIZON_DAYS * written)
                .collect(),
        })
    }

    /// Returns whether the sample began before the last edit of the databases or the partitioning.
    pub(super) fn is_stale(&self) -> bool {
        let key = self.usage.sample_key.as_ref();
        key.is_some_and(|key| *key != sample_key(self.spec))
    }

    pub(super) fn sampled_at(&self) -> Option<Time> {
        let seconds = Some(self.usage.sampled_unix_ms / 1_000).filter(|seconds| *seconds > 0)?;
        Timestamp::from_second(seconds).ok().map(Time)
    }

    pub(super) fn assess(&self, map: &[Range], weights: &Weights) -> Verdict {
        assess(map, weights, self.load(), self.space())
    }

    pub(super) fn space(&self) -> Space<'_> {
        Space {
            bytes: self.bytes(),
            capacities: &self.capacities,
        }
    }

    pub(super) fn load(&self) -> Histogram<'_> {
        Histogram(&self.load)
    }

    pub(super) fn bytes(&self) -> Histogram<'_> {
        Histogram(&self.usage.bytes)
    }

    pub(super) fn rows(&self) -> Histogram<'_> {
        Histogram(&self.usage.rows)
    }

    /// Returns how long it takes to move this many rows.
    pub(super) fn seconds(&self, rows: f64) -> u64 {
        let limit = self
            .spec
            .partitioning
            .defaults
            .map(|defaults| u64::from(defaults.rows_per_second));
        let free = rows / self.usage.moved_rows_per_second.max(1) as f64;
        let limited_copy = limit
            .filter(|limit| *limit > 0)
            .map_or(0.0, |limit| rows / limit as f64);
        (free + (limited_copy - COPY_SHARE * free).max(0.0)).ceil() as u64
    }

    /// Describes every database that the spec lists or that holds slots.
    pub(super) fn shares(
        &self,
        map: &[Range],
        weights: &Weights,
        plan: Option<&BalancePlan>,
    ) -> Vec<DatabaseShare> {
        let declared = self.spec.databases.iter().map(|database| &database.name);
        let names: BTreeSet<&String> = declared.chain(map.iter().map(|range| &range.database)).collect();
        let percent = |part: f64, whole: f64| (1_000.0 * part / whole.max(1.0)).round() / 10.0;
        let total = self.load().total();
        let all_weights = f64::from(weights.values().sum::<u32>());
        let share = |name: &String| DatabaseShare {
            name: name.clone(),
            percent: percent(self.load().of(map, name), total),
            target_percent: percent(weights.get(name).copied().unwrap_or(0).into(), all_weights),
            planned_percent: plan.map(|plan| percent(self.load().of(&plan.layout, name), total)),
            bytes: self.bytes().of(map, name) as u64,
            days_until_full: self.days_until_full(map, name),
            split_seconds: self.seconds(self.rows().of(map, name) / 2.0),
        };
        names.into_iter().map(share).collect()
    }

    fn days_until_full(&self, map: &[Range], name: &str) -> Option<u64> {
        let bytes = self.bytes().of(map, name);
        let free = capacity(self.spec, name)? - bytes;
        if free <= 0.0 {
            return Some(0);
        }
        let part = bytes / self.bytes().total().max(1.0);
        let expiring = part * self.usage.expiring_bytes_per_day as f64;
        let weekly = Histogram(&self.usage.written_bytes_per_day).of(map, name) - expiring;
        // The week's average hides a burst, and lacks imported history.
        let growth = weekly.max(part * 24.0 * self.usage.grown_bytes_per_hour as f64);
        (growth > 0.0).then(|| (free / growth).min(FORECAST_DAYS_MAX) as u64)
    }

    /// Returns whether none of the steps would make a database full.
    pub(super) fn fits(&self, map: &[Range], steps: &[Movement]) -> bool {
        self.space().overfilled(map, steps).is_none()
    }

    /// Names the largest bucket as the cause of an uneven map.
    pub(super) fn uneven(&self, map: &[Range]) -> Report {
        let width = self.load().width();
        let largest = |buckets: &[u64]| {
            let index = (0..buckets.len()).max_by_key(|index| buckets[*index]);
            index.unwrap_or(0) as u32 * width
        };
        let from = largest(&self.load);
        let holder = map.iter().rfind(|range| range.from <= from);
        let database = holder.map_or("", |range| &range.database);
        let room = &self.usage.largest_room;
        let subject = if room.is_empty() || largest(&self.usage.bytes) != from {
            "a conversation".to_owned()
        } else {
            format!("room {room:?}")
        };
        let last = from + width - 1;
        Report::new(
            &UNEVEN,
            format!("{subject} in slots {from}–{last} of {database} is too large for even shares"),
        )
    }
}

fn is_complete(usage: &SlotUsage) -> bool {
    let buckets = usage.bytes.len();
    buckets.is_power_of_two()
        && buckets <= SLOT_COUNT as usize
        && usage.rows.len() == buckets
        && usage.written_bytes_per_day.len() == buckets
}

/// Returns a database's capacity in bytes.
pub(super) fn capacity(spec: &TimClusterSpec, name: &str) -> Option<f64> {
    let database = spec.databases.iter().find(|database| database.name == name)?;
    Some(quantity::nanos(database.capacity.as_ref()?)? as f64 / 1e9)
}

/// Describes how much of a database may be used.
fn usable(spec: &TimClusterSpec, name: &str) -> Option<String> {
    let database = spec.databases.iter().find(|database| database.name == name)?;
    Some(format!(
        "{:.0} % of its capacity of {}",
        100.0 * USABLE,
        database.capacity.as_ref()?
    ))
}

/// Reports the first full database.
pub(super) fn full(spec: &TimClusterSpec, shares: &[DatabaseShare]) -> Option<Report> {
    shares.iter().find_map(|DatabaseShare { name, bytes, .. }| {
        let detail = format!(
            "databases: the data of \"{name}\" exceeds {}",
            usable(spec, name)?
        );
        (*bytes as f64 > USABLE * capacity(spec, name)?).then(|| Report::new(&DATABASE_FULL, detail))
    })
}

/// Returns whether two figures differ by at most a fraction of the larger, or by at most `ignored`.
pub(super) fn is_near(left: f64, right: f64, fraction: f64, ignored: f64) -> bool {
    (left - right).abs() <= (fraction * left.max(right)).max(ignored)
}

/// Returns whether the differences are not worth a write of the status.
pub(super) fn are_similar(old: &[DatabaseShare], new: &[DatabaseShare]) -> bool {
    let days = |share: &DatabaseShare| share.days_until_full.map_or(-1.0, |days| days as f64);
    let is_similar = |(old, new): (&DatabaseShare, &DatabaseShare)| {
        (&old.name, old.target_percent) == (&new.name, new.target_percent)
            && is_near(old.percent, new.percent, SHOWN_DRIFT_MAX, 0.15)
            && is_near(old.bytes as f64, new.bytes as f64, SHOWN_DRIFT_MAX, BYTES_IGNORED)
            && is_near(
                old.split_seconds as f64,
                new.split_seconds as f64,
                SHOWN_DRIFT_MAX,
                60.0,
            )
            && is_near(days(old), days(new), SHOWN_DRIFT_MAX, 0.0)
    };
    old.len() == new.len() && old.iter().zip(new).all(is_similar)
}
