//! The decision in a cluster that replicates: local operations become events, and foreign events are merged.

use std::sync::Arc;

use bytes::Bytes;

use super::{Allowed, Decider, Target, find};
use crate::conversation::replica::{RoomRequest, Shared};
use crate::conversation::room::Step;
use crate::conversation::{
    Applied, Baseline, Entry, EntryKind, EventHeader, EventRecord, EventRef, KeyOperation, KnownEntry,
    KnownEvent, Operation, Refusal, Registers, Relation, Replica, Replicated, Room, RoomMember, RoomMove,
    RoomOperation, Side, Standing, Submission, Verdict, Write,
};
use crate::id::{AccountId, DataCenterNumber, MessageKey, Mid, Seq};

impl Decider<'_> {
    /// Stores an authorised local operation as an event.
    pub(super) fn originate(
        &mut self,
        origin: DataCenterNumber,
        submission: &Submission,
        mut allowed: Allowed,
    ) -> Verdict {
        let mid = self.next_mid(origin);
        let event = EventRef {
            mid,
            id: submission.key,
        };
        let mut replica = self.take_replica();
        self.replace_missing_founder(&replica.registers, submission, &mut allowed);
        let writes = self.writes_of(&replica.registers, submission, &allowed);
        if !writes.is_empty() && !submission.operation.is_pin() {
            note_parties(&mut replica, submission);
            let member = allowed.step.as_mut().and_then(|step| step.member.as_mut());
            let mut shared = Shared {
                room: self.state.room.as_deref().cloned(),
                member: member.as_ref().map(|member| self.row(&member.account)),
            };
            // The room's rules have checked that every new leader is a member.
            let before = replica.registers.clone();
            let stamped: Vec<_> = writes.iter().map(|write| (event, write)).collect();
            replica
                .registers
                .apply(&stamped, &mut shared, |account| !before.is_absent(account));
            if let (Some(member), Some(merged)) = (member, shared.member) {
                member.registers = merged.registers;
            }
        }
        let entry = self.entry(submission, &allowed, Some(mid));
        self.annotate(allowed.target, &entry);
        let header = EventHeader {
            mid,
            deps: replica.dependencies(),
            kind: entry.kind,
            audience: entry.audience.clone(),
            target: allowed.target.map(|target| target.event),
            writes,
        };
        self.record(replica, submission, header, entry.seq);
        self.store(submission, allowed, entry)
    }

    pub(super) fn next_mid(&self, origin: DataCenterNumber) -> Mid {
        let now_ns = self.replication.map_or(self.now_ns, |own| own.now_ns);
        Mid::next(now_ns, self.state.last_timestamp_ns, origin)
    }

    /// Concurrent changes can leave a room without a leader. The next member who sends a message becomes its
    /// founder.
    fn replace_missing_founder(&self, registers: &Registers, submission: &Submission, allowed: &mut Allowed) {
        if submission.operation == Operation::Room(RoomOperation::Message)
            && !submission.sender.is_reserved()
            && let Some(room) = self
                .state
                .room
                .as_deref()
                .filter(|room| registers.is_leaderless(room))
            && let Some(step) = &mut allowed.step
        {
            step.room = Some(Room {
                founder: submission.sender.clone(),
                ..room.clone()
            });
        }
    }

    pub(super) fn writes_of(
        &self,
        registers: &Registers,
        submission: &Submission,
        allowed: &Allowed,
    ) -> Vec<Write> {
        let before = self.state.room.as_deref();
        match (submission.operation, &allowed.step) {
            (Operation::AddFriend | Operation::RemoveFriend | Operation::BlockAccount, _) => {
                registers.writes_for_relations(submission, allowed.relations, allowed.refusal.is_some())
            }
            (operation, Some(step)) if operation.is_pin() => {
                Vec::from_iter(step.member.as_ref().map(|row| Write::Pins(row.pins.clone())))
            }
            (Operation::Room(operation), Some(step))
                if step.room.is_some() || step.member.is_some() || operation == RoomOperation::Restate =>
            {
                let Some(after) = step.room.as_ref().or(before) else {
                    return Vec::new();
                };
                let row = step.member.as_ref().map(|after| self.row(&after.account));
                registers.writes_for_room(RoomRequest {
                    submission,
                    before,
                    after,
                    member: row.as_ref().zip(step.member.as_ref()),
                    has_rank_writes: self.replication.is_some() && submission.federated.is_none(),
                })
            }
            _ => Vec::new(),
        }
    }

    /// Merges a submission from another data centre, which has already checked its permissions.
    pub(super) fn merge(
        &mut self,
        known: &[KnownEntry],
        submission: &Submission,
        of: &Replicated,
    ) -> Verdict {
        let creates = of.writes().any(|write| matches!(write, Write::Creation(_)));
        let is_room = matches!(submission.operation, Operation::Room(_));
        let merged = match of {
            _ if self.replication.is_none() => Err(Refusal::NotAllowed),
            _ if is_room && self.state.room.is_none() && !creates => Err(Refusal::MissingDependency),
            _ if is_room != self.state.room.is_some() && self.state.head > Seq(0) => Err(Refusal::Malformed),
            Replicated::Event(header) => self.merge_event(known, submission, header),
            Replicated::Baseline(baseline) => self.merge_baseline(known, submission, baseline),
        };
        merged.unwrap_or_else(Verdict::Refuse)
    }

    fn merge_event(
        &mut self,
        known: &[KnownEntry],
        submission: &Submission,
        header: &EventHeader,
    ) -> Result<Verdict, Refusal> {
        let event = EventRef {
            mid: header.mid,
            id: submission.key,
        };
        let same = find(known, submission).or_else(|| find(&self.fresh, submission));
        if self.has(event) {
            let stored = same.filter(|entry| (entry.key, entry.mid) == (event.id, Some(event.mid)));
            return stored
                .cloned()
                .map(Verdict::Known)
                .ok_or(Refusal::AlreadyReplicated);
        }
        let writes: Vec<_> = header.writes.iter().map(|write| (event, write)).collect();
        if self.is_deleted(event) {
            // Its writes are new only if its origin lost it, see `Floor`.
            return self.merge_state(submission, twin_key(event), &writes, &Baseline::default());
        }
        if !header
            .deps
            .iter()
            .all(|dep| self.is_deleted(*dep) || self.has(*dep))
        {
            return Err(Refusal::MissingDependency);
        }
        let is_twin = same.is_some();
        let is_erased = |entry: &&KnownEntry| !entry.kind.has_content() || self.erased.contains(&entry.seq);
        // The twin of a replaced edit or reaction may be the latest again, so it brings its own content.
        let same = same.filter(|entry| !(header.kind.is_extension() && is_erased(entry)));
        let twin_of = same.map(|entry| entry.seq);
        let target = header.target.and_then(|event| {
            let seq = self.message_of(known, event)?;
            Some(Target { event, seq })
        });
        let kind = match twin_of {
            Some(_) => EntryKind::Unannounced,
            None if header.kind.is_extension() && target.is_none() => EntryKind::Tombstone,
            None => header.kind,
        };
        let mut replica = self.take_replica();
        let mut allowed = self.apply_writes(&mut replica, submission, &writes, (kind, &header.audience));
        allowed.target = target;
        let mut entry = self.entry(submission, &allowed, Some(header.mid));
        if header.kind.is_extension() {
            // A twin counts under its own `mid` too, so that every data centre finds the same latest edit or
            // reaction.
            let annotation = Entry {
                seq: twin_of.unwrap_or(entry.seq),
                kind: header.kind,
                body: submission.body.clone(),
                ..entry.clone()
            };
            self.annotate(target, &annotation);
        }
        // An entry that is silent only here keeps its body, for relaying.
        entry.body = if kind.has_content() {
            submission.body.clone()
        } else {
            Bytes::new()
        };
        if is_twin {
            entry.key = twin_key(event);
            entry.client_id = None;
        }
        self.record(replica, submission, header.clone(), twin_of.unwrap_or(entry.seq));
        Ok(self.store(submission, allowed, entry))
    }

    fn merge_baseline(
        &mut self,
        known: &[KnownEntry],
        submission: &Submission,
        baseline: &Baseline,
    ) -> Result<Verdict, Refusal> {
        if find(known, submission)
            .or_else(|| find(&self.fresh, submission))
            .is_some()
        {
            return Err(Refusal::AlreadyReplicated);
        }
        let writes: Vec<_> = baseline
            .writes
            .iter()
            .map(|(stamp, write)| (*stamp, write))
            .collect();
        self.merge_state(submission, submission.key, &writes, baseline)
    }

    /// Applies the writes of deleted events and a baseline's floor. A change takes a silent entry that is not
    /// an event.
    fn merge_state(
        &mut self,
        submission: &Submission,
        key: MessageKey,
        writes: &[(EventRef, &Write)],
        baseline: &Baseline,
    ) -> Result<Verdict, Refusal> {
        let before = self.state.replica.as_deref().cloned();
        let before = before.unwrap_or_else(|| Replica::begin(&self.state));
        let mut replica = before.clone();
        let allowed = self.apply_writes(&mut replica, submission, writes, (EntryKind::Unannounced, &[]));
        replica.adopt_floor(baseline, |head| self.has(head));
        let member = allowed.step.as_ref().and_then(|step| step.member.as_ref());
        let is_same = member.is_none_or(|row| {
            let stored = self.row(&row.account);
            row.registers == stored.registers && row.pins == stored.pins
        });
        let room = allowed.step.as_ref().and_then(|step| step.room.as_ref());
        let is_same = is_same && room.is_none_or(|room| Some(room) == self.state.room.as_deref());
        let brings_keys = match submission.operation.on_keys() {
            Some(KeyOperation::Encrypt) => self.state.key_epoch == 0,
            Some(_) => submission.event().is_none(),
            None => false,
        };
        if replica == before && is_same && !brings_keys {
            return Err(Refusal::AlreadyReplicated);
        }
        self.state.replica = Some(Arc::new(replica));
        // The next local event must win against these writes and lie above the floor.
        let stamps = writes.iter().map(|(stamp, _)| stamp.mid);
        let latest = stamps.chain(baseline.floor.mids()).max().unwrap_or_default();
        let entry = Entry {
            key,
            client_id: None,
            timestamp_ns: latest.timestamp_ns(),
            body: Bytes::new(),
            ..self.entry(submission, &allowed, None)
        };
        Ok(self.store(submission, allowed, entry))
    }

    /// Applies foreign writes. Returns their effect here, with a notice only if it is still true.
    fn apply_writes(
        &self,
        replica: &mut Replica,
        submission: &Submission,
        writes: &[(EventRef, &Write)],
        (kind, audience): (EntryKind, &[AccountId]),
    ) -> Allowed {
        if let [(_, Write::Pins(pins))] = writes {
            let mut row = self.row(&AccountId::system());
            row.pins.merge(pins);
            return self.with_pins(row, kind);
        }
        let applicant = (kind == EntryKind::RoomApplied).then_some(&submission.sender);
        let account = writes.iter().find_map(|(_, write)| write.member()).or(applicant);
        let before = account.map(|account| self.row(account));
        let is_room = matches!(submission.operation, Operation::Room(_));
        if writes.is_empty() && before.is_none() && !kind.is_quiet_in_room() {
            return Allowed {
                step: is_room.then(|| Step::of(kind)),
                ..Allowed::of(self.direct_kind(replica, submission, kind), self.state.relations)
            };
        }
        let mut shared = Shared {
            room: self.state.room.as_deref().cloned(),
            member: before.clone(),
        };
        if !writes.is_empty() {
            note_parties(replica, submission);
        }
        let is_member = |account: &AccountId| self.row(account).standing.is_member();
        replica.registers.apply(writes, &mut shared, is_member);
        let standing = before.map(|row| row.standing).unwrap_or_default();
        let step = is_room.then(|| self.room_step(shared, standing, submission, (kind, audience)));
        Allowed {
            step,
            ..Allowed::of(
                self.direct_kind(replica, submission, kind),
                replica.registers.relations(),
            )
        }
    }

    fn direct_kind(&self, replica: &Replica, submission: &Submission, kind: EntryKind) -> EntryKind {
        let relations = replica.registers.relations();
        let were_friends = self.state.relations.are_friends();
        let are_friends = relations.are_friends();
        let sender = Side::of(&submission.sender, &submission.peer);
        let holds = match kind {
            // The two requests crossed.
            EntryKind::FriendRequest if are_friends && !were_friends => return EntryKind::FriendAccepted,
            EntryKind::FriendRequest => relations.waits(sender),
            EntryKind::FriendAccepted | EntryKind::FriendRepeated => are_friends,
            EntryKind::FriendRemoved => !are_friends,
            EntryKind::AccountBlocked => relations.get(sender) == Relation::Blocked,
            _ => true,
        };
        if holds { kind } else { EntryKind::Unannounced }
    }

    /// Moves the member's windows at the local `seq`.
    fn room_step(
        &self,
        Shared { mut room, mut member }: Shared,
        before: Standing,
        submission: &Submission,
        (kind, audience): (EntryKind, &[AccountId]),
    ) -> Step {
        let previous = self.state.head;
        let seq = self.state.head.next();
        let after = member.as_ref().map(|row| row.standing).unwrap_or_default();
        let joined = after.is_member() && !before.is_member();
        let left = before.is_member() && !after.is_member();
        let is_told = match kind {
            EntryKind::RoomPassed | EntryKind::RoomPulled => joined,
            EntryKind::RoomKicked => left,
            EntryKind::RoomRefused => before != after && !after.is_member(),
            EntryKind::RoomApplied => after == Standing::APPLIED,
            _ => false,
        };
        let mut step = match kind {
            _ if is_told => Step {
                audience: audience.to_vec(),
                ..Step::of(kind)
            },
            _ if kind.is_quiet_in_room() => Step::of(EntryKind::Unannounced),
            _ => Step::of(kind),
        };
        if let (Some(room), Some(row)) = (&mut room, &mut member) {
            let tells_member = is_told && kind != EntryKind::RoomApplied;
            if joined {
                row.windows.open(previous);
                room.members += 1;
                room.members_since = seq;
                step.moves = Some(RoomMove::Joined(row.account.clone()));
            } else if left {
                row.windows.close(if tells_member { seq } else { previous });
                room.members = room.members.saturating_sub(1);
                room.members_since = seq;
                step.moves = Some(RoomMove::Left(row.account.clone()));
            } else if tells_member {
                row.windows.show(seq);
            }
            let applied = Applied {
                words: submission.content_hash,
                at_ns: self.now_ns,
            };
            row.applied = (after == Standing::APPLIED).then_some(applied);
            let invitation = |row: &RoomMember| row.registers?.invitation();
            if invitation(row) > invitation(&self.row(&row.account)) {
                row.invited_at = seq;
            }
        }
        Step { room, member, ..step }
    }

    fn record(&mut self, mut replica: Replica, submission: &Submission, header: EventHeader, content: Seq) {
        let id = submission.key;
        let mid = header.mid;
        replica.advance(EventRef { mid, id }, &header.deps);
        self.events.push(EventRecord {
            id,
            operation: submission.operation,
            peer: submission.peer.clone(),
            header,
            seq: self.state.head.next(),
            content,
            heads: replica.heads.clone(),
        });
        self.state.replica = Some(Arc::new(replica));
    }

    fn take_replica(&mut self) -> Replica {
        let replica = self.state.replica.take();
        replica.map_or_else(|| Replica::begin(&self.state), Arc::unwrap_or_clone)
    }

    pub(super) fn row(&self, account: &AccountId) -> RoomMember {
        let row = self.members.get(account).cloned();
        row.unwrap_or_else(|| RoomMember::non_member(account.clone()))
    }

    /// Returns the events that this batch has stored, newest first, and then those that were found.
    pub(super) fn known_events(&self) -> impl Iterator<Item = KnownEvent> {
        let fresh = self.events.iter().rev().map(|record| KnownEvent {
            event: record.event(),
            content: record.content,
        });
        fresh.chain(self.replication.iter().flat_map(|found| found.events).copied())
    }

    pub(super) fn has(&self, event: EventRef) -> bool {
        let is_head = |replica: &Arc<Replica>| replica.heads.contains(&event);
        self.state.replica.as_ref().is_some_and(is_head)
            || self.known_events().any(|known| known.event == event)
    }

    fn is_deleted(&self, event: EventRef) -> bool {
        let covers = |replica: &Arc<Replica>| replica.floor.covers(event.mid);
        self.state.replica.as_ref().is_some_and(covers)
    }

    /// Returns the `seq` of an event's message, unless it is already erased.
    fn message_of(&self, known: &[KnownEntry], target: EventRef) -> Option<Seq> {
        let content = || Some(self.known_events().find(|known| known.event == target)?.content);
        let place = target.mid.as_seq();
        let seq = place.or_else(content)?;
        // The content of a twin from this batch was found by its client ID, not as a target.
        let mut entries = self.targets.iter().chain(&self.fresh).chain(known);
        let is_message = entries.any(|entry| {
            entry.seq == seq && entry.kind.is_message() && (place.is_none() || entry.mid.is_none())
        });
        (is_message && !self.erased.contains(&seq)).then_some(seq)
    }
}

fn note_parties(replica: &mut Replica, submission: &Submission) {
    if replica.parties.is_none() && !matches!(submission.operation, Operation::Room(_)) {
        replica.parties = Some((submission.sender.clone(), submission.peer.clone()));
    }
}

/// Returns the key of a twin's silent entry. The event's own ID may be the key of the entry that holds the
/// content.
fn twin_key(event: EventRef) -> MessageKey {
    MessageKey(xxhash_rust::xxh3::xxh3_128_with_seed(&event.id.0, event.mid.0).to_be_bytes())
}
