//! Rules of the replication model that the simulator does not show.

mod changes;
mod inbox;
mod invitations;
mod messenger;
mod repeat;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::conversation::{
    Annotations, ConversationBatch, Decision, Entry, EntryKind, Found, KnownEntry, Operation, Refusal,
    Relations, RoomBody, RoomChange, RoomCreation, RoomMember, RoomOperation, RoomProfile, SentMessages,
    Side, Submission, Verdict, decide,
};
use crate::fixture::account;
use crate::id::{ContentHash, ConversationId, DeviceClass, Epoch, MessageKey, Mid, RoomId};

/// 2026-12-26T00:00:00Z.
const NOW_NS: i64 = 1_798_243_200_000_000_000;

/// One conversation in one data centre, with a frozen clock.
#[derive(Clone, Default)]
struct Site {
    number: u8,
    /// How far its clock has been set ahead.
    clock_ns: i64,
    state: ConversationState,
    entries: Vec<(Entry, ContentHash)>,
    records: Vec<EventRecord>,
    members: Vec<RoomMember>,
    annotations: BTreeMap<Seq, Annotations>,
}

impl Site {
    fn of_friends(number: u8) -> Self {
        let mut site = Self::default().numbered(number);
        site.state.relations = Relations::FRIENDS;
        site
    }

    fn numbered(&self, number: u8) -> Self {
        Self {
            number,
            ..self.clone()
        }
    }

    fn known_events(&self, submissions: &[Submission]) -> Vec<KnownEvent> {
        let mids: Vec<Mid> = submissions.iter().flat_map(Submission::event_lookups).collect();
        let records = self
            .records
            .iter()
            .filter(|record| mids.contains(&record.header.mid));
        records
            .map(|record| KnownEvent {
                event: record.event(),
                content: record.content,
            })
            .collect()
    }

    /// Loads only the events and targets that the store loads.
    fn commit(&mut self, submissions: Vec<Submission>) -> Vec<Verdict> {
        let events = self.known_events(&submissions);
        let known: Vec<_> = self
            .entries
            .iter()
            .map(|(entry, hash)| KnownEntry::of(entry, *hash))
            .collect();
        let is_target = |seq| {
            let mut targets = submissions.iter().filter_map(|one| one.operation.target());
            targets.any(|mid| {
                events
                    .iter()
                    .any(|known| (known.event.mid, known.content) == (mid, seq))
            })
        };
        let targets: Vec<_> = known
            .iter()
            .filter(|entry| is_target(entry.seq))
            .cloned()
            .collect();
        let annotations: Vec<_> = self.annotations.clone().into_iter().collect();
        let found = Found {
            annotations: &annotations,
            counts_reactions: false,
            known: &known,
            targets: &targets,
            members: &self.members,
            replication: Some(Replication {
                data_center: DataCenterNumber(self.number),
                now_ns: NOW_NS + self.clock_ns,
                events: &events,
            }),
        };
        let batch = ConversationBatch {
            conversation: ConversationId([7; 16]),
            expected_version: self.state.version,
            epoch: Epoch(1),
            room_members_max: 10,
            encrypted_members_max: 10,
            last_sent_ns: BTreeMap::new(),
            submissions: submissions.into_iter().map(Arc::new).collect(),
        };
        let Decision::Apply {
            verdicts,
            state,
            members,
            events,
            annotations,
            ..
        } = decide(&self.state, found, &batch, NOW_NS)
        else {
            panic!("conflict");
        };
        for (verdict, submission) in verdicts.iter().zip(&batch.submissions) {
            self.write(verdict, submission.content_hash);
        }
        for (seq, row) in annotations {
            self.annotations.remove(&seq);
            self.annotations.extend(row.map(|row| (seq, row)));
        }
        self.state = state;
        self.members.extend(members);
        self.records.extend(events);
        verdicts
    }

    fn write(&mut self, verdict: &Verdict, hash: ContentHash) {
        if let Verdict::Store {
            entry,
            erases,
            erases_edits,
            ..
        } = verdict
        {
            self.entries.push((Entry::clone(entry), hash));
            for seq in erases.iter().chain(erases_edits) {
                let (target, _) = &mut self.entries[seq.0 as usize - 1];
                *target = target.erased();
            }
        }
    }

    /// Stores a local operation and returns its `mid`.
    fn submit(&mut self, submission: Submission) -> Mid {
        match &self.commit(vec![submission])[0] {
            Verdict::Store { entry, .. } => entry.mid(),
            other => panic!("not stored: {other:?}"),
        }
    }

    fn events(&self) -> Vec<Submission> {
        let event = |record: &EventRecord| {
            let (entry, hash) = &self.entries[record.content.0 as usize - 1];
            record.to_submission(ConversationId([7; 16]), entry, *hash)
        };
        self.records.iter().map(event).collect()
    }

    fn kinds(&self) -> Vec<EntryKind> {
        self.entries.iter().map(|(entry, _)| entry.kind).collect()
    }
}

fn exchange(one: &mut Site, other: &mut Site) {
    other.commit(one.events());
    one.commit(other.events());
}

fn submission(number: u8, sender: &str, peer: &str, operation: Operation) -> Submission {
    Submission {
        key: MessageKey([number; 16]),
        conversation: ConversationId([7; 16]),
        sender: account(sender),
        peer: account(peer),
        sender_class: DeviceClass(1),
        operation,
        client_id: Some(number.into()),
        content_hash: ContentHash([number; 16]),
        attempt: 1,
        vouched: false,
        key_epoch: None,
        body: Bytes::from_static(b"hi"),
        replicated: None,
        federated: None,
        claim: None,
    }
}

fn message(number: u8) -> Submission {
    submission(number, "a", "b", Operation::Message)
}

fn in_room(number: u8, sender: &str, operation: RoomOperation) -> Submission {
    submission(number, sender, sender, Operation::Room(operation))
}

/// Returns an open room that `a` has founded, with the members `b` and `c`.
fn room() -> Site {
    let creation = RoomCreation {
        id: RoomId::new("r").unwrap(),
        private: false,
        profile: RoomProfile::default(),
    };
    let mut site = Site::default().numbered(1);
    site.submit(Submission {
        body: creation.to_body(),
        ..in_room(1, "a", RoomOperation::Create)
    });
    site.submit(in_room(2, "b", RoomOperation::Join));
    site.submit(in_room(3, "c", RoomOperation::Join));
    site
}

/// Returns two data centres: `a` has handed the room to `b` in the first, and `b` has left in the second.
fn handover_and_leave(mut east: Site) -> (Site, Site) {
    let mut west = east.numbered(2);
    let change = RoomChange {
        founder: Some(account("b")),
        ..RoomChange::default()
    };
    east.submit(Submission {
        body: change.to_body(),
        ..in_room(4, "a", RoomOperation::Modify)
    });
    west.submit(in_room(5, "b", RoomOperation::Leave));
    (east, west)
}

fn founders(sites: [&Site; 2]) -> [&str; 2] {
    sites.map(|site| site.state.room.as_ref().unwrap().founder.as_str())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

proptest! {
    #[test]
    fn mids_rise_whatever_the_clocks_show(events in prop::collection::vec((any::<i64>(), 1..=255_u8), 1..20)) {
        let mut last = Mid(0);
        let mut last_ns = 0;
        for (now_ns, origin) in events {
            let mid = Mid::next(now_ns, last_ns, DataCenterNumber(origin));
            prop_assert!(last < mid && mid <= Mid::MAX && last_ns < mid.timestamp_ns());
            prop_assert_eq!((mid.as_seq(), mid.origin()), (None, DataCenterNumber(origin)));
            last = mid;
            last_ns = mid.timestamp_ns();
        }
    }

    #[test]
    fn a_damaged_event_is_refused_or_merged_without_panic(event in 0..3_usize, place: prop::sample::Index, byte: u8) {
        let mut site = room();
        let mut bytes = site.events()[event].encode_replicated().unwrap().to_vec();
        let place = place.index(bytes.len());
        prop_assert!(Submission::decode_replicated(&bytes[..place]).is_err());
        bytes[place] = byte;
        if let Ok(damaged) = Submission::decode_replicated(&bytes) {
            prop_assert_eq!(site.commit(vec![damaged]).len(), 1);
        }
    }
}

#[test]
fn a_mid_counts_sixteenths_of_a_millisecond_since_2026() {
    let mid = Mid::next(NOW_NS + 70_000, 0, DataCenterNumber(3));
    assert_eq!(mid, Mid((359 * 86_400_000 * 16 + 1) * 256 + 3));
    assert_eq!(mid.timestamp_ns(), NOW_NS + 62_503);
}

#[test]
fn the_floor_does_not_cover_concurrent_events_of_other_origins() {
    let mid = |tick: u64, origin| Mid(Mid::FIRST_EVENT.0 + tick * 256 + origin);
    let mut floor = Floor::default();
    for deleted in [mid(9, 3), mid(5, 1), mid(4, 1)] {
        floor.raise(deleted);
    }
    let asked = [mid(5, 1), mid(6, 1), mid(1, 2), mid(8, 3)];
    assert_eq!(asked.map(|mid| floor.covers(mid)), [true, false, false, true]);
}

#[test]
fn malformed_events_are_refused() {
    fn later(header: &EventHeader) -> EventRef {
        let mid = header.mid;
        let id = MessageKey::default();
        EventRef { mid, id }
    }
    type Damage = fn(&mut EventHeader);
    let damages: [(Damage, &str); 12] = [
        (|header| header.mid = Mid(5), "invalid mid"),
        (|header| header.mid = Mid(u64::MAX), "invalid mid"),
        (|header| header.mid = Mid::FIRST_EVENT, "invalid mid"),
        (
            |header| header.deps = vec![header.deps[0]; 65],
            "too many dependencies",
        ),
        (|header| header.deps = vec![later(header)], "invalid dependency"),
        (
            |header| header.audience = vec![account("a"); 258],
            "audience too large",
        ),
        (
            |header| header.kind = EntryKind::Message,
            "entry kind does not fit the conversation",
        ),
        (
            |header| header.target = Some(later(header)),
            "target does not fit the operation",
        ),
        (
            |header| header.kind = EntryKind::RoomEdit,
            "target does not fit the operation",
        ),
        (
            |header| header.writes = vec![Write::Cancelled(true); 17],
            "too many writes",
        ),
        (
            |header| header.writes.push(Write::Added(Side::Larger, true)),
            "write does not fit the conversation",
        ),
        (
            |header| header.writes.push(Write::Banned(account("z"), true)),
            "writes concern several members",
        ),
    ];
    let join = room().events().remove(1);
    let decode = |event: &Submission| Submission::decode_replicated(&event.encode_replicated().unwrap());
    assert_eq!(decode(&join).as_ref(), Ok(&join));
    for (damage, fault) in damages {
        let mut header = join.event().unwrap().1.clone();
        damage(&mut header);
        let damaged = Submission {
            replicated: Some(Arc::new(Replicated::Event(header))),
            federated: None,
            ..join.clone()
        };
        assert_eq!(decode(&damaged), Err(MalformedEvent(fault)));
    }
    assert_eq!(
        Submission::decode_replicated(&[2]),
        Err(MalformedEvent("unknown format"))
    );
}

#[test]
fn an_event_of_the_other_kind_of_conversation_is_refused() {
    let mut direct = Site::of_friends(2);
    direct.submit(message(9));
    assert_eq!(
        room().commit(direct.events()),
        [Verdict::Refuse(Refusal::Malformed)]
    );
    assert_eq!(
        direct.commit(room().events())[0],
        Verdict::Refuse(Refusal::Malformed)
    );
}

#[test]
fn a_mid_that_a_restored_data_center_used_twice_cannot_be_revoked() {
    let mut before = Site::of_friends(1);
    let mut restored = Site::of_friends(1);
    let mid = before.submit(message(1));
    assert_eq!(restored.submit(message(2)), mid);
    exchange(&mut before, &mut restored);
    let verdicts = restored.commit(vec![submission(3, "a", "b", Operation::Revoke(mid))]);
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::NoSuchMessage)]);
    assert_eq!(restored.kinds(), [EntryKind::Message; 2]);
}

#[test]
fn a_revoked_message_travels_without_its_body_and_erases_its_twin() {
    let mut east = Site::of_friends(1);
    let mut west = Site::of_friends(2);
    let mid = east.submit(message(1));
    east.submit(submission(2, "a", "b", Operation::Revoke(mid)));
    west.submit(Submission {
        key: MessageKey([9; 16]),
        ..message(1)
    });
    assert_eq!(east.events()[0].body, Bytes::new());
    west.commit(east.events());
    assert_eq!(
        west.kinds(),
        [EntryKind::Tombstone, EntryKind::Unannounced, EntryKind::Revoke]
    );
}

#[test]
fn the_second_of_two_crossing_friend_requests_is_an_acceptance() {
    let mut east = Site::default().numbered(1);
    let mut west = Site::default().numbered(2);
    east.submit(submission(1, "a", "b", Operation::AddFriend));
    west.submit(submission(2, "b", "a", Operation::AddFriend));
    exchange(&mut east, &mut west);
    for site in [east, west] {
        assert_eq!(
            site.kinds(),
            [EntryKind::FriendRequest, EntryKind::FriendAccepted]
        );
        assert!(site.state.relations.are_friends());
    }
}

#[test]
fn a_message_that_is_concurrent_with_a_block_is_delivered() {
    let mut east = Site::of_friends(1);
    let mut west = Site::of_friends(2);
    east.submit(message(1));
    west.submit(submission(2, "b", "a", Operation::BlockAccount));
    exchange(&mut east, &mut west);
    assert_eq!(west.kinds(), [EntryKind::Unannounced, EntryKind::Message]);
    assert_eq!(
        east.commit(vec![message(3)]),
        [Verdict::Refuse(Refusal::NotFriends)]
    );
}

#[test]
fn a_room_without_a_leader_goes_to_the_next_member_who_writes() {
    let (mut east, mut west) = handover_and_leave(room());
    east.submit(in_room(6, "a", RoomOperation::Leave));
    exchange(&mut east, &mut west);
    west.submit(in_room(7, "c", RoomOperation::Message));
    exchange(&mut east, &mut west);
    assert_eq!(founders([&east, &west]), ["c"; 2]);
}

#[test]
fn a_stand_in_who_ends_the_room_stays_its_founder() {
    let (mut east, mut west) = handover_and_leave(room());
    exchange(&mut east, &mut west);
    east.submit(in_room(6, "c", RoomOperation::Leave));
    east.submit(in_room(7, "a", RoomOperation::Cancel));
    exchange(&mut east, &mut west);
    assert_eq!(founders([&east, &west]), ["a"; 2]);
}

#[test]
fn a_system_message_to_a_deleted_account_loses_its_body() {
    let mut east = Site::default().numbered(1);
    east.submit(Submission {
        sender: AccountId::system(),
        ..submission(1, "a", "b", Operation::System)
    });
    let left = east.events()[0].without_account(&account("b"), SentMessages::Kept);
    assert_eq!(
        (left.event().unwrap().1.kind, left.body.len()),
        (EntryKind::Tombstone, 0)
    );
    assert_eq!(left.peer, AccountId::system());
}

/// These bytes are stored and cross the link, so a change needs a new format version.
#[test]
fn encodings_are_pinned() {
    let (mut site, west) = handover_and_leave(room());
    site.commit(west.events());
    site.submit(submission(6, "a", "c", Operation::Room(RoomOperation::Ban)));
    let mut replica = Replica::clone(site.state.replica.as_ref().unwrap());
    replica.floor.raise(replica.heads[0].mid);
    let mut direct = Site::of_friends(2);
    direct.submit(submission(1, "b", "a", Operation::BlockAccount));
    let floor = replica
        .floor_baseline()
        .into_submission(ConversationId([7; 16]), true, MessageKey([8; 16]));
    let link = [
        site.events().remove(0),
        site.events().remove(5),
        direct.events().remove(0),
        floor,
    ];
    let mut lines = link
        .map(|event| hex(&event.encode_replicated().unwrap()))
        .to_vec();
    lines.push(hex(&postcard::to_stdvec(&replica).unwrap()));
    lines.push(hex(&postcard::to_stdvec(&direct.state.replica).unwrap()));
    lines.push(hex(&postcard::to_stdvec(&site.records[4]).unwrap()));
    lines.push(hex(
        &postcard::to_stdvec(&site.members.last().unwrap().registers).unwrap()
    ));
    assert_eq!(lines, include_str!("encodings.hex").lines().collect::<Vec<_>>());
}

#[test]
fn late_grants_lose_what_belongs_to_a_deleted_account() {
    use crate::conversation::Grants;
    let grants = |recipients: &[&str]| Grants {
        sender: account("a"),
        session: "session".to_owned(),
        header: "header".into(),
        boxes: recipients
            .iter()
            .map(|name| (account(name), "box".into()))
            .collect(),
    };
    let body = grants(&["a", "b"]).to_body();
    let part = Submission::key_baseline(
        ConversationId([7; 16]),
        Operation::Grants,
        body,
        MessageKey([1; 16]),
    );
    let left = |name, sent| Grants::from_body(&part.without_account(&account(name), sent).body);
    assert_eq!(left("b", SentMessages::Erased), Some(grants(&["a"])));
    assert_eq!(left("a", SentMessages::Kept), Some(grants(&["b"])));
    assert_eq!(left("a", SentMessages::Erased), None);
}

#[test]
fn floor_may_hide_the_ancestors_of_a_lost_event() {
    let mut east = Site::of_friends(1);
    let mut west = Site::of_friends(2);
    let mut restored = east.clone();
    let ancestor = west.submit(message(1));
    east.commit(west.events());
    east.submit(message(2));
    west.commit(east.events());
    restored.clock_ns = 1_000_000_000;
    let expired = restored.submit(message(3));
    Arc::make_mut(restored.state.replica.as_mut().unwrap())
        .floor
        .raise(expired);

    west.clock_ns = 2_000_000_000;
    let descendant = west.submit(message(4));
    let verdicts = restored.commit(west.events().split_off(2));
    assert!(matches!(verdicts[..], [Verdict::Store { .. }]), "{verdicts:?}");
    let floor = &restored.state.replica.as_ref().unwrap().floor;
    assert!(!floor.covers(ancestor) && floor.may_hide(ancestor));
    assert!(floor.may_hide(expired) && !floor.may_hide(descendant));
}

#[test]
fn encryption_baseline_changes_only_a_plain_conversation() {
    for (mut site, is_room) in [(Site::of_friends(1), false), (room(), true)] {
        let part =
            |key| Submission::encryption_baseline(ConversationId([7; 16]), is_room, MessageKey([key; 16]));
        site.commit(vec![part(8)]);
        let epoch = site.state.key_epoch;
        assert_ne!(epoch, 0);
        assert_eq!(
            site.commit(vec![part(9)]),
            [Verdict::Refuse(Refusal::AlreadyReplicated)]
        );
        assert_eq!(site.state.key_epoch, epoch);
    }
}
