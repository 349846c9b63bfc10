//! A database's fences and change table, and its data as the units that a repartition copies.

use std::collections::BTreeSet;

use tim_core::conversation::FenceRefusal;
use tim_core::id::{ConversationId, DatabaseName, Epoch, Slot, Term};
use tim_core::placement;
use tim_core::repartition::{OperationId, Plan};

use crate::database::{Database, Row};
use crate::event::Member;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    Open,
    Closing { attempt: u32, since: u64 },
    Moved(DatabaseName),
    Incoming,
}

#[derive(Debug, Clone)]
pub(crate) struct Fence {
    pub(crate) from: Slot,
    pub(crate) until: Slot,
    pub(crate) epoch: Epoch,
    pub(crate) state: State,
    /// The operation that wrote it last, and the first slot that it moves.
    pub(crate) moving: Option<(OperationId, Slot)>,
    /// Writers record their changes or, on a `moved` fence, the reverse copy is accepted.
    pub(crate) marked: bool,
    pub(crate) term: Term,
    /// The lowest cutover attempt that may still close it.
    pub(crate) next_attempt: u32,
}

impl Fence {
    pub(crate) fn open(from: Slot, until: Slot, epoch: Epoch, term: Term) -> Self {
        Self {
            from,
            until,
            epoch,
            state: State::Open,
            moving: None,
            marked: false,
            term,
            next_attempt: 0,
        }
    }

    pub(crate) fn serves(&self) -> bool {
        matches!(self.state, State::Open | State::Closing { .. })
    }

    pub(crate) fn belongs_to(&self, plan: &Plan) -> bool {
        self.moving.as_ref().is_some_and(|(id, _)| *id == plan.operation)
    }

    /// Returns whether it records the cutover of `plan`, and not that of its reverse.
    pub(crate) fn has_moved(&self, plan: &Plan) -> bool {
        self.belongs_to(plan) && matches!(&self.state, State::Moved(to) if *to == plan.target)
    }

    fn moves(&self, slot: Slot) -> bool {
        self.moving.as_ref().is_some_and(|(_, from)| *from <= slot)
    }
}

/// The unit of copying.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Conversation(ConversationId),
    Account(usize, Slot),
}

impl Key {
    pub(crate) fn slot(self) -> Slot {
        match self {
            Self::Conversation(id) => placement::slot(&id.0),
            Self::Account(_, slot) => slot,
        }
    }
}

/// Everything stored under a key. The default stands for no rows.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Contents {
    pub(crate) version: u64,
    row: Row,
    pub(crate) list: BTreeSet<ConversationId>,
    classes: Vec<Member>,
}

impl std::fmt::Debug for Contents {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "version {}", self.version)
    }
}

impl Database {
    pub(crate) fn fence(&self, slot: Slot) -> Option<&Fence> {
        let (_, fence) = self.fences.range(..=slot).next_back()?;
        (slot < fence.until).then_some(fence)
    }

    pub(crate) fn fence_mut(&mut self, slot: Slot) -> Option<&mut Fence> {
        let (_, fence) = self.fences.range_mut(..=slot).next_back()?;
        (slot < fence.until).then_some(fence)
    }

    /// Writes a fence. The fences that it overlaps keep their other slots.
    pub(crate) fn put_fence(&mut self, fence: Fence) {
        if let Some(mut above) = self.fence(fence.until).cloned() {
            above.from = fence.until;
            self.fences.insert(above.from, above);
        }
        if let Some(below) = self.fence_mut(fence.from) {
            below.until = fence.from;
        }
        self.fences
            .retain(|from, _| !(fence.from..fence.until).contains(from));
        self.fences.insert(fence.from, fence);
    }

    /// Checks an access against the fence. Sessions' statements carry no epoch.
    pub(crate) fn admits(&self, key: Key, epoch: Option<Epoch>, writes: bool) -> Result<(), FenceRefusal> {
        let fence = self.fence(key.slot()).ok_or(FenceRefusal::Stale)?;
        match &fence.state {
            State::Moved(to) => Err(FenceRefusal::Moved {
                to: to.clone(),
                epoch: fence.epoch,
            }),
            State::Incoming => Err(FenceRefusal::Stale),
            _ if epoch.is_some_and(|epoch| epoch != fence.epoch) => Err(FenceRefusal::Stale),
            State::Closing { .. } if writes && fence.moves(key.slot()) => Err(FenceRefusal::Closing),
            State::Open | State::Closing { .. } => Ok(()),
        }
    }

    /// Returns whether the fence requires a change record for a write.
    pub(crate) fn is_marked(&self, key: Key) -> bool {
        let slot = key.slot();
        self.fence(slot)
            .is_some_and(|fence| fence.marked && fence.moves(slot))
    }

    pub(crate) fn version(&self, key: Key) -> u64 {
        self.versions.get(&key).copied().unwrap_or(0)
    }

    /// Raises a key's version and returns it. `is_marked` is the state of the fence when the writer read it.
    pub(crate) fn raise_version(&mut self, key: Key, is_marked: bool) -> u64 {
        let version = self.version(key) + 1;
        self.versions.insert(key, version);
        if is_marked {
            self.changes.insert(key, version);
        }
        version
    }

    /// Returns whether a transaction holds the fence over `slot`, so that it cannot be locked exclusively.
    pub(crate) fn is_held(&self, slot: Slot) -> bool {
        self.fence(slot).is_some_and(|fence| {
            let mut slots = self.locked.iter().map(|id| placement::slot(&id.0));
            slots.any(|slot| (fence.from..fence.until).contains(&slot))
        })
    }

    pub(crate) fn read(&self, key: Key) -> Contents {
        match key {
            Key::Conversation(id) => Contents {
                version: self.version(key),
                row: self.rows.get(&id).cloned().unwrap_or_default(),
                ..Contents::default()
            },
            Key::Account(account, _) => Contents {
                version: self.version(key),
                list: self.lists.get(&account).cloned().unwrap_or_default(),
                classes: (self.classes.iter().copied())
                    .filter(|member| member.account == account)
                    .collect(),
                ..Contents::default()
            },
        }
    }

    pub(crate) fn has_rows(&self, key: Key) -> bool {
        let contents = self.read(key);
        contents.row != Row::default() || !contents.list.is_empty() || !contents.classes.is_empty()
    }

    pub(crate) fn replace(&mut self, key: Key, contents: Contents) {
        self.versions.insert(key, contents.version);
        match key {
            Key::Conversation(id) => {
                self.rows.insert(id, contents.row);
            }
            Key::Account(account, _) => {
                self.lists.insert(account, contents.list);
                self.classes.retain(|member| member.account != account);
                self.classes.extend(contents.classes);
            }
        }
    }
}
