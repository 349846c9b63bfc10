//! The invariants, checked against what the master keys really signed.
//!
//! - **F1** Only the master key changes an address's hosts, and no cluster goes back to an older record.
//! - **F2** A cluster acts only for addresses that it hosts, within their permissions, and receives only
//!   their conversations.
//! - **D2** No event is stored before its dependencies.
//! - **D3** An event on one honest host of a participant reaches all of them and is stored once. An orderly
//!   move loses nothing.
//! - **D4** These hosts end with the same friendships and members, and with the same history and key epoch
//!   apart from *disputed* events: those that are void on some hosts only. An event may be disputed only if
//!   it is concurrent with a forced move of its sender, or is content that is concurrent with a register
//!   write or follows a disputed one.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::conversation::{EventRef, Relation, Relations, Side, Standing};
use tim_core::id::{AccountId, ConversationId};
use tim_federation::{Address, Admitted, Conversation, Event, Header, MAX_OPEN_REQUESTS, Scope, Void};

use super::cluster::{Chat, Replica, Stored};
use super::liar::Expected;
use super::world::{LIAR, World};
use crate::checker::Violation;

const MAX_CLOCK_LEAD_NS: i64 = 10 * 60 * 1_000_000_000;

#[derive(Default)]
pub(super) struct Checker {
    pub(super) acknowledged: Vec<(ConversationId, Address, EventRef)>,
    /// The erasures that any cluster has accepted, with the body hash of their message.
    pub(super) erasers: BTreeMap<EventRef, [u8; 32]>,
    /// The newest published record in each cluster's log of each conversation, by its index.
    logged: BTreeMap<(usize, ConversationId, Address), usize>,
}

/// An invariant and how it was violated.
type Fault = (&'static str, String);
type Registers = (Relations, Vec<(AccountId, Standing, i64)>);

impl World {
    pub(super) fn violate(&mut self, invariant: &'static str, what: String) {
        let at = self.now_us;
        self.report.violations.push(Violation { invariant, at, what });
    }

    fn require(&mut self, holds: bool, invariant: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            self.violate(invariant, what());
        }
    }

    pub(super) fn check_directory_record(&mut self, at: usize, user: Address, version_before: Option<u64>) {
        let record = &self.clusters[at].records[&user];
        let holds = self.published[&user].contains(record) && Some(record.version) >= version_before;
        self.require(holds, "F1", || {
            format!("cluster {at} took a forged or older record of {user}")
        });
    }

    pub(super) fn check_holder(&mut self, cluster: usize, chat: Chat, action: &str) {
        let participants = self.participants(chat);
        let mut records = participants.iter().flat_map(|user| &self.published[user]);
        let holds = records.any(|record| record.hosts.contains(&self.clusters[cluster].id));
        self.require(holds, "F2", || {
            format!("cluster {cluster} never hosted a participant and {action} {chat:?}")
        });
    }

    /// Checks an admitted event. Call it before the event is stored.
    pub(super) fn check_admission(
        &mut self,
        at: usize,
        chat: Chat,
        event: &Event,
        admitted: &Admitted,
        expected: Expected,
    ) {
        let header = event.header();
        let void = admitted.void;
        let what = |fault: &'static str| move || format!("cluster {at}: {fault}: {void:?} {header:?}");
        self.check_holder(at, chat, "stored");
        match expected {
            Expected::Refused(lie) => self.violate("F2", what(lie)()),
            Expected::Void(lie) => self.require(void.is_some(), "F2", what(lie)),
            Expected::Any => {}
        }
        let replica = self.replica(at, chat);
        let has_dependencies = header
            .deps
            .iter()
            .chain(&header.target)
            .all(|id| replica.get(*id).is_some());
        let is_new = replica.get(event.id()).is_none();
        let may_write = replica.log.state.relations.are_friends() || replica.is_member(&header.sender);
        let is_content = header.kind.is_message() || header.kind.is_extension();
        let is_blocked = matches!(header.scope, Scope::Direct(peer)
            if replica.log.state.relations.get(Side::of(&peer.account(), &header.sender.account())) == Relation::Blocked);
        let is_shown = admitted
            .submission
            .event()
            .is_some_and(|(_, merged)| merged.kind.has_content());
        self.require(
            !is_blocked || !is_shown,
            "F2",
            what("notice from a blocked sender"),
        );
        self.require(has_dependencies, "D2", what("missing dependency"));
        self.require(is_new, "D3", what("duplicate"));
        self.require(
            void.is_some() || !is_content || may_write,
            "F2",
            what("no friend or member"),
        );
        let lead_ns = header.mid.timestamp_ns() - self.clock_ns(at);
        self.require(lead_ns <= MAX_CLOCK_LEAD_NS, "clock", what("mid in the future"));
        self.check_origin(at, chat, header, admitted);
    }

    /// Checks the limit on open requests before a received event is stored. Requests copied from the
    /// recipient's other host are exempt.
    pub(super) fn check_open_requests(&mut self, from: usize, at: usize, chat: Chat, header: &Header) {
        let is_request = self.replica(at, chat).events.is_empty() && !self.users.contains(&header.sender);
        let (Scope::Direct(recipient), true) = (header.scope, is_request && at != LIAR) else {
            return;
        };
        let cluster = &self.clusters[at];
        let peer = self.clusters[from].id;
        let is_copy = cluster
            .records
            .get(&recipient)
            .is_some_and(|record| record.hosts.contains(&peer));
        let has_room = is_copy || cluster.open_requests(&recipient) < MAX_OPEN_REQUESTS;
        self.require(has_room, "F4", || {
            format!("cluster {at}: too many requests from {from}: {header:?}")
        });
    }

    fn check_origin(&mut self, at: usize, chat: Chat, header: &Header, admitted: &Admitted) {
        let void = admitted.void;
        let what = |fault: &'static str| move || format!("cluster {at}: {fault}: {void:?} {header:?}");
        let versions = &self.published[&header.sender];
        let attached = versions
            .iter()
            .position(|record| Some(record.bytes()) == header.record.as_ref());
        let key = (at, chat.id, header.sender);
        let newest = attached.max(self.checker.logged.get(&key).copied());
        self.checker.logged.extend(newest.map(|newest| (key, newest)));
        let newest = newest.map(|newest| &versions[newest]);
        let is_newest = admitted.record.is_none() || admitted.record.as_ref() == newest;
        let is_host = newest.is_some_and(|record| record.hosts.contains(&header.origin));
        self.require(is_newest, "F1", what("forged or older record"));
        self.require(void.is_some() || is_host, "F2", what("the origin is no host"));
        let may_be_void = header.origin == self.clusters[LIAR].id || self.was_forced_to_move(header.sender);
        self.require(
            void != Some(Void::Origin) || may_be_void,
            "D4",
            what("void after an orderly move"),
        );
    }

    fn was_forced_to_move(&self, user: Address) -> bool {
        self.dropped.iter().any(|(moved, _)| *moved == user)
    }

    /// Returns the state that a void event must not change.
    pub(super) fn effects(&self, at: usize, chat: Chat) -> (Registers, u64, usize) {
        let replica = self.replica(at, chat);
        let shown = replica
            .log
            .entries
            .values()
            .filter(|(entry, _)| entry.kind.has_content());
        (registers(replica), replica.log.state.key_epoch, shown.count())
    }

    pub(super) fn check_end(&mut self) {
        for chat in self.chats.clone() {
            let mut users = self.participants(chat);
            if let Conversation::Room(name) = chat.conversation {
                let replica = self.replica(self.hosts_of(&name.founder)[0], chat);
                users.retain(|user| *user == name.founder || replica.is_member(user));
            }
            let hosts: BTreeSet<_> = users.iter().flat_map(|user| self.hosts_of(user)).collect();
            let replicas: Vec<_> = hosts
                .range(..LIAR)
                .map(|host| self.replica(*host, chat))
                .collect();
            match self.compare(chat, &users, &replicas) {
                Ok(disputed) => (0..disputed).for_each(|_| self.count("disputed events")),
                Err((invariant, what)) => {
                    self.violate(invariant, format!("{what}; hosts {hosts:?} of {chat:?}"))
                }
            }
        }
    }

    /// Returns the number of disputed events.
    fn compare(&self, chat: Chat, users: &[Address], replicas: &[&Replica]) -> Result<usize, Fault> {
        let Some(first) = replicas.first() else {
            return Ok(0);
        };
        require(
            replicas
                .iter()
                .all(|one| one.includes(first) && first.includes(one)),
            "D3",
            "events differ",
        )?;
        for (_, sender, id) in self.checker.acknowledged.iter().filter(|(of, ..)| *of == chat.id) {
            let may_be_lost = !users.contains(sender)
                || self.was_forced_to_move(*sender)
                || self.hosts_of(sender) == [LIAR];
            require(
                may_be_lost || first.get(*id).is_some(),
                "D3",
                "an acknowledged event is lost",
            )?;
        }
        require(
            replicas.iter().all(|one| registers(one) == registers(first)),
            "D4",
            "registers differ",
        )?;

        let voids = |id| replicas.iter().filter_map(move |one| one.get(id)?.void);
        let is_disputed = |one: &&Stored| (1..replicas.len()).contains(&voids(one.id).count());
        let disputed: Vec<_> = first.events.iter().filter(is_disputed).collect();
        let has_disputed_write = disputed.iter().any(|one| !one.header.writes.is_empty());
        for event in &disputed {
            let is_concurrent_with = |cause: &dyn Fn(&Header) -> bool| {
                let mut causes = first.events.iter().filter(|other| cause(&other.header));
                causes
                    .any(|other| !descends(first, other.id, event.id) && !descends(first, event.id, other.id))
            };
            let is_excused = voids(event.id).all(|void| match void {
                Void::Origin => {
                    is_concurrent_with(&|other| other.sender == event.header.sender && other.record.is_some())
                }
                Void::Membership => {
                    has_disputed_write || is_concurrent_with(&|other| !other.writes.is_empty())
                }
                _ => false,
            });
            require(
                is_excused,
                "D4",
                &format!("verdicts differ for {:?}", event.header),
            )?;
        }
        let changes_epoch = |one: &&Stored| one.header.operation.on_keys().is_some();
        let has_same_epoch = replicas
            .iter()
            .all(|one| one.log.state.key_epoch == first.log.state.key_epoch);
        require(
            has_same_epoch || has_disputed_write || disputed.iter().any(changes_epoch),
            "D4",
            "key epochs differ",
        )?;

        self.compare_histories(replicas, &disputed)?;
        Ok(disputed.len())
    }

    fn compare_histories(&self, replicas: &[&Replica], disputed: &[&Stored]) -> Result<(), Fault> {
        let is_undisputed = |id: EventRef| {
            replicas
                .iter()
                .all(|one| one.get(id).is_some_and(|one| one.void.is_none()))
        };
        let erased = self.checker.erasers.iter().filter(|(id, _)| !is_undisputed(**id));
        let exempt: BTreeSet<_> = erased
            .map(|(_, hash)| *hash)
            .chain(disputed.iter().map(|one| one.header.body_hash))
            .collect();
        let mut histories = BTreeSet::new();
        for mut history in replicas.iter().map(|replica| history(replica)) {
            require(
                history.iter().collect::<BTreeSet<_>>().len() == history.len(),
                "D3",
                "a message is duplicated",
            )?;
            history.retain(|hash| !exempt.contains(hash));
            histories.insert(history);
        }
        require(histories.len() == 1, "D4", "histories differ")?;
        Ok(())
    }
}

/// Returns the body hashes of the messages, each at the lowest `mid` and ID of its twins. Clusters can share
/// `mid`s, so the ID of the twin that arrived first must not break a tie.
fn history(replica: &Replica) -> Vec<[u8; 32]> {
    let mut messages = replica.log.history();
    messages.sort_by_cached_key(|(_, entry)| {
        let twins = replica
            .log
            .records
            .values()
            .filter(|record| record.content == entry.seq);
        twins.map(|record| record.event()).min()
    });
    messages
        .iter()
        .map(|(_, entry)| Header::hash_body(&entry.body))
        .collect()
}

fn require(holds: bool, invariant: &'static str, what: &str) -> Result<(), Fault> {
    holds.then_some(()).ok_or_else(|| (invariant, what.to_owned()))
}

fn registers(replica: &Replica) -> Registers {
    let rows = replica
        .log
        .members
        .values()
        .map(|row| (row.account.clone(), row.standing, row.muted_until_ms));
    let rows = rows.filter(|(_, standing, muted)| (*standing, *muted) != Default::default());
    (replica.log.state.relations, rows.collect())
}

/// Returns whether `event` is `ancestor` or depends on it.
fn descends(replica: &Replica, event: EventRef, ancestor: EventRef) -> bool {
    let mut frontier = BTreeSet::from([event]);
    while let Some(newest) = frontier.pop_last().filter(|newest| *newest >= ancestor) {
        if newest == ancestor {
            return true;
        }
        frontier.extend(replica.get(newest).into_iter().flat_map(|one| &one.header.deps));
    }
    false
}
