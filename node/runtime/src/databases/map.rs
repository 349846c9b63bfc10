//! Builds the partition map from the fences: at startup, and whenever a fence refuses an operation.
//!
//! A range's fence row is authoritative, so the map is read from the fences of all databases. If two fences
//! cover a slot, the one with the higher epoch wins. An unreachable database keeps its last known ranges, and
//! does not hide changes to the others.

pub(super) mod expected;
mod missing;
mod refill;
mod repair;

use super::Databases;
use crate::engine::{Engine, Input};
use crate::health::{Component, Effect};
use crate::periodic::Periodic;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::RANGE_MISSING;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_core::placement::SLOT_COUNT;
use tim_store::{Fence, FenceState, Store, StoreError, level, migration, repartition};
use tokio::time::Instant;

/// The shortest time between two reads of the fences.
const REFRESH_INTERVAL: Duration = Duration::from_millis(20);
/// Wait before the next read while a cutover is in progress or a database is unreachable.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The polling interval, which finds changes that no operation of this node has run into.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The polling interval while no fence covers some slot.
const GAP_INTERVAL: Duration = Duration::from_secs(1);
/// How long a cutover may block writes before any node aborts it, assuming that its coordinator has failed.
/// It is well above the longest pause that a coordinator allows.
const CLOSING_MAX: Duration = Duration::from_secs(3);

/// When this node first saw each cutover in progress, by database, first slot and attempt.
type Closings = HashMap<(DatabaseName, Slot, u64), Instant>;

/// Returns the map that the fences describe, or the first slot that none covers.
fn assemble(fences: &[(DatabaseName, HomePlacement, Fence)]) -> Result<PartitionMap, Slot> {
    let serving = || fences.iter().filter(|(_, _, fence)| fence.is_serving());
    let mut ranges: Vec<Range> = Vec::new();
    let mut next = Slot(0);
    while next.0 < SLOT_COUNT {
        let covering = serving().filter(|(_, _, fence)| fence.covers(next));
        let (database, homes, fence) = covering.max_by_key(|(_, _, fence)| fence.epoch).ok_or(next)?;
        ranges.push(Range {
            from: next,
            database: database.clone(),
            epoch: fence.epoch,
            homes: *homes,
        });
        let newer = serving().filter(|(_, _, other)| other.from > next && other.epoch > fence.epoch);
        next = newer.map(|(_, _, other)| other.from).fold(fence.to, Slot::min);
    }
    let version = ranges.iter().map(|range| range.epoch.0).max().unwrap_or(1);
    PartitionMap::new(ranges, version).map_err(|_| Slot(0))
}

/// Returns the database that gave up `slot` most recently, and its fence. Earlier moves leave `moved` fences
/// too, which may point to a database that has left the cluster.
fn newest_moved(
    fences: &[(DatabaseName, HomePlacement, Fence)],
    slot: Slot,
) -> Option<(&DatabaseName, &Fence)> {
    fences
        .iter()
        .filter(|(_, _, fence)| matches!(fence.state, FenceState::Moved(_)) && fence.covers(slot))
        .map(|(database, _, fence)| (database, fence))
        .max_by_key(|(_, fence)| fence.epoch)
}

/// The fences of the databases that responded.
struct Seen {
    fences: Vec<(DatabaseName, HomePlacement, Fence)>,
    answered: Vec<DatabaseName>,
    /// The error of the first database that did not respond.
    error: Option<StoreError>,
}

impl Seen {
    /// Also true for a database that this node does not know yet, because its configuration may be late.
    fn is_silent(&self, name: &DatabaseName) -> bool {
        !self.answered.contains(name)
    }

    /// Returns the map of the fences. Slots that only an unreachable database can hold are taken from
    /// `fallback`. If that is a `guess`, they get epoch 0, which every database refuses and every real fence
    /// replaces.
    fn map(&self, fallback: &PartitionMap, guess: bool) -> Result<PartitionMap, Slot> {
        let mut fences = self.fences.clone();
        loop {
            let gap = match assemble(&fences) {
                Ok(map) => return Ok(map),
                Err(gap) => gap,
            };
            fences.push(self.patch(gap, fallback, guess).ok_or(gap)?);
        }
    }

    /// Returns a substitute for an unreadable fence, from `gap` to the next known range.
    fn patch(
        &self,
        gap: Slot,
        fallback: &PartitionMap,
        guess: bool,
    ) -> Option<(DatabaseName, HomePlacement, Fence)> {
        let range = fallback.range_of(gap);
        let moved = newest_moved(&self.fences, gap).and_then(|(_, fence)| match &fence.state {
            FenceState::Moved(target) if fence.epoch >= range.epoch && self.is_silent(target) => {
                Some((target.clone(), fence.epoch, fence.to))
            }
            _ => None,
        });
        let (database, epoch, to) = match moved {
            Some(moved) => moved,
            None if self.is_silent(&range.database) => {
                let epoch = if guess { Epoch(0) } else { range.epoch };
                (range.database.clone(), epoch, fallback.end_of(gap))
            }
            None => return None,
        };
        let known_from = self
            .fences
            .iter()
            .filter(|(_, _, fence)| matches!(fence.state, FenceState::Open | FenceState::Closing(_)))
            .map(|(_, _, fence)| fence.from)
            .filter(|from| *from > gap)
            .min();
        let fence = Fence {
            from: gap,
            to: known_from.map_or(to, |known| known.min(to)),
            epoch,
            state: FenceState::Open,
            moving: None,
            copying: false,
            term: tim_core::id::Term(0),
            closings: 0,
        };
        Some((database, range.homes, fence))
    }
}

/// Reads all databases concurrently, so that an unreachable one does not delay the others.
async fn read_fences(store: &Store, names: &[DatabaseName]) -> Seen {
    let mut names: Vec<DatabaseName> = names.iter().cloned().chain(store.databases()).collect();
    names.sort_unstable();
    names.dedup();
    let asked = names.into_iter().map(|name| async {
        let read = async {
            let database = store.database(&name)?;
            Ok((
                database.home_placement(),
                repartition::current_fences(&database).await?,
            ))
        };
        let read: Result<_, StoreError> = read.await;
        (name, read)
    });
    let mut seen = Seen {
        fences: Vec::new(),
        answered: Vec::new(),
        error: None,
    };
    for (name, read) in futures::future::join_all(asked).await {
        match read {
            Ok((homes, fences)) => {
                let fences = fences.into_iter().map(|fence| (name.clone(), homes, fence));
                seen.fences.extend(fences);
                seen.answered.push(name);
            }
            Err(error) => {
                tracing::debug!(database = %name, %error, "its fences could not be read");
                seen.error.get_or_insert(error);
            }
        }
    }
    seen
}

/// Returns whether the fences have covered all slots at some time.
async fn is_founded(store: &Store, seen: &Seen) -> Result<bool, StoreError> {
    let mut founded = seen.fences.iter().any(|(_, _, fence)| fence.epoch > Epoch(1));
    for name in &seen.answered {
        founded |= migration::has_joined_founded_cluster(&store.database(name)?).await?;
    }
    Ok(founded)
}

/// Returns whether a founding may have stopped between two databases: there are fences, and no database has
/// been emptied or added since.
async fn is_founding_interrupted(store: &Store, seen: &Seen) -> Result<bool, StoreError> {
    for name in &seen.answered {
        if !migration::has_founding_record(&store.database(name)?).await? {
            return Ok(false);
        }
    }
    Ok(!seen.fences.is_empty())
}

/// Returns the map at startup. Founds a new cluster at the feature level `level`, for which all databases
/// must respond.
///
/// Several nodes may do this concurrently. A database gets fences only if it has none and the fences of all
/// databases leave slots uncovered. So a database that is added later stays empty until ranges are moved to
/// it.
pub(super) async fn founding_map(
    store: &Store,
    partitioning: &tim_config::Partitioning,
    names: &[DatabaseName],
    level: FeatureLevel,
    may_lose_commits: &[DatabaseName],
    has_held_data: bool,
) -> Result<PartitionMap, StoreError> {
    let mut seen = read_fences(store, names).await;
    // All nodes may have stopped between the two commits of one or more cutovers.
    let mut tried = None;
    while let Err(gap) = assemble(&seen.fences)
        && tried < Some(gap)
        && let Some((source, _)) = newest_moved(&seen.fences, gap)
    {
        tried = Some(gap);
        repartition::finish_move(store, source, gap).await?;
        seen = read_fences(store, names).await;
    }
    if let Ok(map) = assemble(&seen.fences) {
        return Ok(map);
    }
    // The missing slots may be in an unreachable database. Creating them again elsewhere would split the
    // cluster.
    if let Some(error) = seen.error {
        return Err(error);
    }
    // Nor is a cluster founded again because the database that holds the missing slots has left the
    // configuration.
    let mut founded = is_founded(store, &seen).await?;
    // A node that starts with a partial map records held data even if the founding is incomplete.
    founded |= has_held_data && !is_founding_interrupted(store, &seen).await?;
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let mut ranges = Vec::new();
    for start in partitioning.ranges(&names) {
        let Ok(database) = DatabaseName::new(&start.database) else {
            continue;
        };
        ranges.push(Range {
            from: Slot(start.from),
            epoch: Epoch(1),
            homes: store.database(&database)?.home_placement(),
            database,
        });
    }
    if !founded && let Ok(first) = PartitionMap::new(ranges, 1) {
        for name in first.databases() {
            if !may_lose_commits.contains(name) {
                store.database(name)?.require_flush().await?;
            }
        }
        // No node serves before there is a fence, so an older one need not be waited for.
        for name in seen.answered.iter().filter(|_| seen.fences.is_empty()) {
            let floor = StoredLevel::at(FeatureLevel::FLOOR);
            level::replace(&store.database(name)?, floor, StoredLevel::at(level)).await?;
            migration::record_founding(&store.database(name)?, level).await?;
        }
        for name in first.databases() {
            migration::create_fences(&store.database(name)?, &first).await?;
        }
    }
    let seen = read_fences(store, &[]).await;
    assemble(&seen.fences).map_err(|slot| {
        let database = seen.fences.first().map(|(name, ..)| name.clone());
        StoreError::StepRefused {
            // A configuration without databases is rejected earlier.
            database: database.unwrap_or_else(|| first_name(&names)),
            reason: if slot.0 == 0 {
                "no fence covers slot 0"
            } else {
                "the fences do not cover all slots"
            },
        }
    })
}

#[allow(clippy::expect_used, reason = "a constant that is a valid name")]
fn first_name(names: &[String]) -> DatabaseName {
    names
        .iter()
        .find_map(|name| DatabaseName::new(name).ok())
        .unwrap_or_else(|| DatabaseName::new("none").expect("a valid name"))
}

impl Databases {
    /// Installs and returns `candidate` if it is newer than the current map.
    pub fn adopt(&self, candidate: PartitionMap) -> Option<Arc<PartitionMap>> {
        let present = self.map.load_full();
        if !candidate.is_newer_than(&present) {
            return None;
        }
        let candidate = Arc::new(candidate);
        self.map.store(Arc::clone(&candidate));
        tracing::info!(
            ranges = candidate.ranges().len(),
            version = candidate.version(),
            "partition map changed"
        );
        Some(candidate)
    }

    /// Returns a map to start with while some databases are unreachable. Their ranges are taken from `guess`
    /// until they respond. Returns `None` if no fence shows that the cluster exists.
    #[crate::boxed]
    pub async fn partial_map(&self, guess: &PartitionMap) -> Option<PartitionMap> {
        let seen = read_fences(&self.store, &self.declared()).await;
        let exists = !seen.fences.is_empty();
        exists.then(|| seen.map(guess, true).ok()).flatten()
    }

    /// Reads the fences. Returns the new map, if any, and whether all databases responded.
    async fn refresh(
        &self,
        closings: &mut Closings,
        gap: &mut Option<Slot>,
    ) -> (Option<Arc<PartitionMap>>, bool) {
        // Before the fences, which then cannot be older unless a database has gone back.
        let known = self.known_map();
        let present = self.map();
        let seen = read_fences(&self.store, &self.declared()).await;
        self.end_stuck_closings(&seen.fences, closings).await;
        if self.repair_fences(&seen, &present).await {
            self.need_map.notify_one();
            return (None, seen.error.is_none());
        }
        let map = seen.map(&self.map(), false);
        self.report_gap(known.as_deref(), map.as_ref().err().copied(), gap);
        self.record_missing(&seen);
        let map = map.ok().and_then(|map| self.adopt(map));
        (map, seen.error.is_none())
    }

    async fn end_stuck_closings(
        &self,
        fences: &[(DatabaseName, HomePlacement, Fence)],
        closings: &mut Closings,
    ) {
        let seen: Closings = fences
            .iter()
            .filter_map(|(database, _, fence)| match fence.state {
                FenceState::Closing(number) => Some((database.clone(), fence.from, number)),
                _ => None,
            })
            .map(|key| {
                let since = closings.get(&key).copied().unwrap_or_else(Instant::now);
                (key, since)
            })
            .collect();
        for ((database, slot, number), since) in &seen {
            if since.elapsed() < CLOSING_MAX {
                continue;
            }
            let Ok(opened) = self.store.database(database) else {
                continue;
            };
            match repartition::reopen_closing(&opened, *slot, *number).await {
                Ok(true) => tracing::warn!(database = %database, "aborted a stalled cutover"),
                Ok(false) => {}
                Err(error) => {
                    tracing::debug!(database = %database, %error, "cannot abort a stalled cutover yet")
                }
            }
        }
        *closings = seen;
    }

    /// Reports a slot that no fence has covered twice in a row. A single read may have overlapped a cutover.
    /// `known` is the map from before the read. Without one, the cluster may not have been founded yet.
    fn report_gap(&self, known: Option<&PartitionMap>, found: Option<Slot>, previous: &mut Option<Slot>) {
        let lasting = found.filter(|_| found == *previous).zip(known);
        let report = lasting.map(|(slot, map)| {
            let database = &map.range_of(slot).database;
            let last = map.end_of(slot).0 - 1;
            let observed =
                format!("database {database} should hold slots {slot} to {last}, but has no fence for them");
            Report::new(&RANGE_MISSING, observed)
        });
        self.registry.observe(Component::Fences, Effect::Told, report);
        *previous = found;
    }

    /// Returns the map of the fences, if they cover every slot and agree with each other and with this node's
    /// map.
    #[crate::boxed]
    pub async fn agreed_map(&self) -> Option<PartitionMap> {
        let present = self.map();
        let seen = read_fences(&self.store, &self.declared()).await;
        let map = assemble(&seen.fences).ok()?;
        let is_agreed = map.ranges() == present.ranges() && self.fence_repairs(&seen, &present).is_empty();
        is_agreed.then_some(map)
    }
}

/// Rereads the fences after every refusal, and posts new maps to the engine. Never returns.
#[crate::boxed]
pub async fn follow(databases: &Databases, engine: &Engine) {
    Periodic::new(&databases.registry, "partition map", POLL_INTERVAL)
        .delayed()
        .woken_by(&*databases.need_map)
        .pause_min(REFRESH_INTERVAL)
        .run_with((Closings::new(), None), |(closings, gap), task| {
            reread(databases, engine, closings, gap, task)
        })
        .await;
}

#[crate::boxed]
async fn reread(
    databases: &Databases,
    engine: &Engine,
    closings: &mut Closings,
    gap: &mut Option<Slot>,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    let (newer, complete) = databases.refresh(closings, gap).await;
    if let Some(map) = newer {
        engine.post(Input::Map(map));
    }
    if !complete {
        // The next refusal, or the recovery of a database, triggers another read.
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    // A cutover is polled until it ends, even if no more writes arrive.
    task.set_interval(match (closings.is_empty(), gap) {
        (false, _) => RETRY_INTERVAL,
        (true, Some(_)) => GAP_INTERVAL,
        (true, None) => POLL_INTERVAL,
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::Term;

    fn fence(from: u32, to: u32, epoch: u64, state: FenceState) -> Fence {
        Fence {
            from: Slot(from),
            to: Slot(to),
            epoch: Epoch(epoch),
            state,
            moving: None,
            copying: false,
            term: Term(0),
            closings: 0,
        }
    }

    fn of(database: &str, fence: Fence) -> (DatabaseName, HomePlacement, Fence) {
        (
            DatabaseName::new(database).unwrap(),
            HomePlacement::PerDatabase,
            fence,
        )
    }

    #[test]
    fn fences_assemble_into_a_map_or_report_the_gap() {
        let d1 = DatabaseName::new("d1").unwrap();
        let source = of("d0", fence(0, 1_000, 1, FenceState::Open));
        let moved = of("d0", fence(1_000, SLOT_COUNT, 2, FenceState::Moved(d1)));
        let incoming = of("d1", fence(1_000, SLOT_COUNT, 2, FenceState::Incoming));
        assert_eq!(
            assemble(&[source.clone(), moved.clone(), incoming]),
            Err(Slot(1_000))
        );
        let open = of("d1", fence(1_000, SLOT_COUNT, 2, FenceState::Open));
        let map = assemble(&[source, moved, open]).unwrap();
        assert_eq!(map.range_of(Slot(999)).database.as_str(), "d0");
        assert_eq!(map.range_of(Slot(1_000)).database.as_str(), "d1");
        assert_eq!(map.range_of(Slot(1_000)).epoch, Epoch(2));
    }

    #[test]
    fn unreachable_database_keeps_its_known_ranges() {
        let [d0, d1, d2] = ["d0", "d1", "d2"].map(|name| DatabaseName::new(name).unwrap());
        let before = assemble(&[
            of("d0", fence(0, 1_000, 1, FenceState::Open)),
            of("d1", fence(1_000, SLOT_COUNT, 3, FenceState::Open)),
        ])
        .unwrap();
        // d1 is unreachable. Meanwhile part of d0 has moved to d2, which is also unreachable, and part of d1
        // to d0.
        let seen = Seen {
            fences: vec![
                of("d0", fence(0, 500, 1, FenceState::Open)),
                of("d0", fence(500, 1_000, 4, FenceState::Moved(d2))),
                of("d0", fence(5_000, SLOT_COUNT, 5, FenceState::Open)),
            ],
            answered: vec![d0.clone()],
            error: None,
        };
        let shown = |map: &PartitionMap| -> Vec<(u32, String, u64)> {
            let ranges = map.ranges().iter();
            ranges
                .map(|range| (range.from.0, range.database.to_string(), range.epoch.0))
                .collect()
        };
        let of_name = |from, name: &str, epoch| (from, name.to_owned(), epoch);
        assert_eq!(
            shown(&seen.map(&before, false).unwrap()),
            [
                of_name(0, "d0", 1),
                of_name(500, "d2", 4),
                of_name(1_000, "d1", 3),
                of_name(5_000, "d0", 5)
            ]
        );
        assert_eq!(
            shown(&seen.map(&before, true).unwrap())[2],
            of_name(1_000, "d1", 0),
            "any real fence replaces a guess"
        );
        let unknown = Seen {
            answered: vec![d0, d1],
            ..seen
        };
        assert_eq!(
            unknown.map(&before, false),
            Err(Slot(1_000)),
            "d1 answers and does not have it"
        );
    }

    #[test]
    fn only_the_newest_moved_fence_explains_a_gap() {
        let [d0, d1, d2, removed] =
            ["d0", "d1", "d2", "removed"].map(|name| DatabaseName::new(name).unwrap());
        let before = assemble(&[of("d2", fence(0, SLOT_COUNT, 4, FenceState::Open))]).unwrap();
        // The range went d0 -> removed -> d1 -> d2 and is being rolled back to d1.
        let mut seen = Seen {
            fences: vec![
                of("d0", fence(0, SLOT_COUNT, 2, FenceState::Moved(removed))),
                of("d1", fence(0, SLOT_COUNT, 4, FenceState::Moved(d2.clone()))),
                of("d2", fence(0, SLOT_COUNT, 5, FenceState::Moved(d1.clone()))),
            ],
            answered: vec![d0, d1, d2.clone()],
            error: None,
        };
        assert_eq!(seen.map(&before, false), Err(Slot(0)));
        assert_eq!(newest_moved(&seen.fences, Slot(0)).unwrap().0, &d2);
        // With only d0 responding, its old fence must not replace what the node knows.
        seen.fences.truncate(1);
        seen.answered.truncate(1);
        assert_eq!(seen.map(&before, false), Ok(before));
    }

    #[tokio::test]
    async fn starting_node_completes_all_decided_cutovers() {
        use tim_core::repartition::{Direction, Kind, OperationId, Plan, Step};
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(tim_store::StoreConfig {
            cluster: "test".to_owned(),
            keys: tim_store::StorageKeys::single([1; 32].into()).unwrap(),
        });
        let names = ["d0", "d1", "d2", "d3", "d4"].map(|name| DatabaseName::new(name).unwrap());
        for name in &names {
            let dsn = format!("sqlite:{}/{name}.db", directory.path().display());
            let database = store.add(name.clone(), &dsn, tim_store::Limits::default());
            migration::prepare(&database.unwrap()).await.unwrap();
        }
        let partitioning = tim_config::Partitioning::default();
        let first = founding_map(
            &store,
            &partitioning,
            &names[..2],
            FeatureLevel::FLOOR,
            &[],
            false,
        )
        .await
        .unwrap();
        for (range, target) in first.ranges().iter().zip(&names[2..]) {
            let plan = Plan {
                operation: OperationId(format!("to-{target}")),
                from: range.from,
                until: first.end_of(range.from),
                source: range.database.clone(),
                source_epoch: Epoch(1),
                target: target.clone(),
                target_epoch: Epoch(2),
                homes: HomePlacement::PerDatabase,
                kind: Kind::Move,
                direction: Direction::OneWay,
            };
            let attempt = 1;
            for step in [
                Step::PrepareTarget,
                Step::MarkSource,
                Step::Close { attempt },
                Step::Move { attempt },
            ] {
                repartition::run_step(&store, &plan, Term(1), &step)
                    .await
                    .unwrap();
            }
        }
        let map = founding_map(&store, &partitioning, &names, FeatureLevel::FLOOR, &[], true)
            .await
            .unwrap();
        assert_eq!(map.databases(), [&names[2], &names[3]]);
        assert_eq!(store.database(&names[4]).unwrap().fences().await.unwrap(), []);
    }

    #[test]
    fn map_is_newer_only_with_higher_epochs() {
        let before = assemble(&[of("d0", fence(0, SLOT_COUNT, 1, FenceState::Open))]).unwrap();
        let after = assemble(&[
            of("d0", fence(0, 1_000, 1, FenceState::Open)),
            of("d1", fence(1_000, SLOT_COUNT, 2, FenceState::Open)),
        ])
        .unwrap();
        assert!(after.is_newer_than(&before));
        assert!(!before.is_newer_than(&after));
        assert!(!after.is_newer_than(&after));
    }
}
