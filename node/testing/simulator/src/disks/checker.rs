//! The checks of a case. They look only at the clients, the databases and the control group's state.

use tim_core::map::PartitionMap;
use tim_core::repartition::{Ending, Phase};

use super::case::{Course, Fault};
use super::clients::Erasure;
use super::leader::FILLED;
use super::world::{FaultState, World};
use crate::database::fence::{Fence, Key};

/// How long a copy may keep the space that chat lacks.
const RELEASE_TIME_MS: u64 = 2_000;

impl World {
    /// A server has refused a message for lack of space. A copy must not be the cause for long.
    pub(super) fn check_refusal(&mut self, index: usize) {
        let server = &mut self.servers[index];
        let since = *server.refusing_since.get_or_insert(self.now_ms);
        let is_caused = server.is_taken_by_copy || !server.reserves.is_empty();
        if is_caused && self.now_ms - since > RELEASE_TIME_MS {
            self.violate("space", format!("a copy has the last space of server {index}"));
        }
    }

    pub(super) fn check_erased(&mut self, key: Key) {
        if let Some(database) = self.databases.iter().find(|database| database.has_rows(key)) {
            let what = format!("{} has rows of the erased {key:?}", database.name);
            self.violate("erasure", what);
        }
    }

    /// No later write may bring back a row whose deletion has been drained.
    pub(super) fn check_drained_deletions(&mut self) {
        for (key, erasure) in self.clients.erasures.clone() {
            let has_record = self
                .databases
                .iter()
                .any(|database| database.changes.contains_key(&key));
            if erasure != Erasure::Requested && !has_record && self.phase().can_cancel() {
                self.check_erased(key);
            }
        }
    }

    pub(super) fn check_end(&mut self) {
        if self.fault != FaultState::Over || !self.has_ended_as_expected() || !self.clients.are_erased() {
            let what = format!("{:?} with the erasures {:?}", self.phase(), self.clients.erasures);
            self.violate("ending", what);
        }
        if self.control.map.as_ref().map(PartitionMap::ranges) != Some(&self.served_ranges()[..]) {
            self.violate("ending", "the map differs from the fences".to_owned());
        }
        if self.servers.iter().any(|server| !server.reserves.is_empty()) {
            self.violate("space", "a reserve is left".to_owned());
        }
        for key in Vec::from_iter(self.clients.messages.keys().copied()) {
            if self.clients.erasures.contains_key(&key) {
                self.check_erased(key);
            } else {
                self.check_messages(key);
            }
        }
    }

    /// Only a crash or a full disk may change the outcome.
    fn has_ended_as_expected(&self) -> bool {
        match (self.phase(), self.case.fault) {
            (phase, fault) if fault.is_crash() => phase.is_final(),
            (Phase::Ended(Ending::Failed(reason)), Fault::Full | Fault::NearlyFull) => reason == FILLED,
            (phase, _) => match self.case.course {
                Course::Complete | Course::CloseWindow => *phase == Phase::Completed,
                Course::Cancel => *phase == Phase::Ended(Ending::Canceled),
                Course::RollBack => *phase == Phase::RolledBack,
            },
        }
    }

    /// One database serves the account, and has all its acknowledged messages. No other has any.
    fn check_messages(&mut self, key: Key) {
        let (serving, others): (Vec<_>, Vec<_>) = (self.databases.iter())
            .partition(|database| database.fence(key.slot()).is_some_and(Fence::serves));
        let is_whole =
            matches!(serving[..], [one] if one.read(key).list.is_superset(&self.clients.messages[&key]));
        let is_left = others.iter().any(|database| database.has_rows(key));
        if !is_whole {
            self.violate(
                "messages",
                format!("acknowledged messages of {key:?} are missing"),
            );
        }
        if is_left {
            self.violate("ending", format!("a copy of {key:?} is left"));
        }
    }
}
