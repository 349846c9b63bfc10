//! The repair after a crash, which the nodes always recognise as a rewind here.

use tim_core::control::Command;
use tim_core::id::Epoch;
use tim_core::map::{PartitionMap, Range};
use tim_core::repartition::{Event, rewound};

use super::clients::keys_in;
use super::leader::TERM;
use super::world::{SOURCE, TARGET, World};
use crate::database::fence::{Fence, State};
use crate::event::DatabaseIndex;

impl World {
    /// Stops the repartition, makes the fences agree, and publishes their map.
    pub(super) fn recover(&mut self) {
        self.notify(Event::Deposed);
        for database in &mut self.databases {
            database.changes.clear();
            for fence in database.fences.values_mut() {
                fence.marked = false;
                fence.moving = None;
                if fence.serves() {
                    fence.state = State::Open;
                }
            }
        }
        self.repair_fences();
        self.is_rewound = true;
        let map = PartitionMap::new(self.served_ranges(), 1).ok();
        let Some((map, held)) = map.zip(self.control.map.as_ref()) else {
            return self.violate("ending", "the fences form no map".to_owned());
        };
        let map = map.succeeding(held);
        let mut progress = self.repartition().progress.clone();
        if !progress.phase.is_final() {
            progress.phase = rewound::outcome(self.repartition(), &map);
        }
        self.apply(Command::RestoreMap(map));
        self.apply(Command::Report { term: TERM, progress });
    }

    /// The newest fence that is not `incoming` gets the slots. If it is `moved`, its target has lost them.
    fn repair_fences(&mut self) {
        let from = self.plan.from;
        let until = self.plan.until;
        let fence_of = |index: DatabaseIndex| {
            let fence = self.databases[index].fence(from);
            Some((
                index,
                fence.filter(|fence| fence.state != State::Incoming)?.clone(),
            ))
        };
        let mut fences: Vec<_> = [SOURCE, TARGET].into_iter().filter_map(fence_of).collect();
        fences.sort_by_key(|(_, fence)| (fence.epoch, fence.serves()));
        let Some((holder, mut newest)) = fences.pop() else {
            return;
        };
        if !newest.serves() {
            newest = Fence::open(from, until, Epoch(newest.epoch.0 + 1), TERM);
            self.databases[holder].put_fence(newest.clone());
        }
        let name = self.databases[holder].name.clone();
        for (stale, _) in fences {
            self.databases[stale].put_fence(Fence {
                state: State::Moved(name.clone()),
                ..Fence::open(from, until, newest.epoch, TERM)
            });
        }
    }

    /// Returns the ranges that the fences serve, in order.
    pub(super) fn served_ranges(&self) -> Vec<Range> {
        let mut ranges = Vec::new();
        for database in &self.databases {
            let serving = database.fences.values().filter(|fence| fence.serves());
            ranges.extend(serving.map(|fence| Range {
                from: fence.from,
                database: database.name.clone(),
                epoch: fence.epoch,
                homes: database.homes,
            }));
        }
        ranges.sort_by_key(|range| range.from);
        ranges
    }

    /// Deletes the rows that no fence serves. An administrator must have acknowledged the rewind for that,
    /// but not for the end of the repartition.
    pub(super) fn clean_after_rewind(&mut self) {
        for index in [SOURCE, TARGET] {
            let mut fences: Vec<Fence> = self.databases[index].fences.values().cloned().collect();
            fences.retain(|fence| !fence.serves());
            fences.iter().for_each(|fence| self.delete_under(index, fence));
        }
        self.is_rewound = false;
    }

    /// Deletes the rows under a fence, and an `incoming` fence itself.
    pub(super) fn delete_under(&mut self, index: DatabaseIndex, fence: &Fence) {
        let database = &mut self.databases[index];
        for key in keys_in(fence.from, fence.until) {
            database.delete(key, false);
        }
        if fence.state == State::Incoming {
            database.fences.remove(&fence.from);
        }
    }
}
