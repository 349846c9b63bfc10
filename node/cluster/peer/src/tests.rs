//! Round trips through the encodings.

use super::*;
use crate::deliveries::{deliver_request, in_calls, pushes};
use crate::lanes::{append_reply, append_request, to_reply, to_request};
use crate::passwords::{TAGS_MAX, is_remembered_request, remember_request, tag, tags};
use crate::presence::{
    lookup_reply, lookups, put_snapshot_request, register_request, registrations, replicate_request,
    replication, shards, snapshots,
};
use std::sync::Arc;
use tim_core::conversation::{Entry, KnownEntry, Operation, RoomOperation, Submission};
use tim_core::delivery::{Addressee, Push, Removals};
use tim_core::engine::PeerMessage;
use tim_core::id::{
    AccountId, ContentHash, Generation, MessageKey, Mid, NodeName, Seq, SessionId, ShardId, Tenure,
};
use tim_core::presence::{Departure, Lookup, Registration, Replication, SessionEntry, Snapshot};
use tim_core::submit::{Answer, LaneId, LaneStamp, OpenRefusal};

fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

fn lane() -> LaneId {
    LaneId {
        session: SessionId(7),
        conversation: ConversationId([3; 16]),
    }
}

fn trace() -> peer::TraceContext {
    peer::TraceContext {
        trace_id: Bytes::from_static(&[5; 16]),
        span_id: Bytes::from_static(&[6; 8]),
        flags: 1,
        tracestate: "vendor=1".to_owned(),
    }
}

fn sample(client_id: Option<i64>) -> Submission {
    Submission {
        key: MessageKey([1; 16]),
        conversation: lane().conversation,
        sender: account("alice"),
        peer: account("bob"),
        sender_class: DeviceClass(-1),
        operation: Operation::AddFriend,
        client_id,
        content_hash: ContentHash([2; 16]),
        attempt: 3,
        vouched: false,
        key_epoch: None,
        body: Bytes::from_static(b"body"),
        replicated: None,
        federated: client_id.map(|_| Bytes::from_static(b"federated")),
        claim: None,
    }
}

#[test]
fn submissions_round_trip() {
    for client_id in [None, Some(0), Some(-5)] {
        let submission = sample(client_id);
        let stamp = LaneStamp {
            lane: lane(),
            tenure: Tenure(9),
            attempt: 4,
            index: 2,
        };
        let sent = PeerMessage::Submit(stamp, Arc::new(submission));
        let request = to_request(&sent, Some(trace())).unwrap();
        assert_eq!(append_request(request), Some((sent, Some(trace()))));
    }
}

#[test]
fn every_operation_round_trips() {
    use RoomOperation::*;
    let in_rooms = [
        Message,
        Revoke(Mid(8)),
        Create,
        Join,
        Refuse,
        Pull,
        Kick,
        Block,
        Ban,
        Leave,
        Cancel,
        Modify,
        Admit,
        Dismiss,
        Edit(Mid(3)),
        React(Mid(4)),
        Delete(Mid(5)),
        Application,
        Mute,
        Configure,
        Encrypt,
        Rekey,
        Grants,
        MemberList,
        Pin,
        Invite,
        Accept,
        Decline,
        JoinByLink,
        Unreact(Mid(6)),
    ];
    let others = [
        Operation::Message,
        Operation::Revoke(Mid(8)),
        Operation::Burn(Mid(9)),
        Operation::Edit(Mid(3)),
        Operation::React(Mid(4)),
        Operation::Delete(Mid(5)),
        Operation::Encrypt,
        Operation::Rekey,
        Operation::Grants,
        Operation::Pin,
    ];
    for operation in in_rooms.map(Operation::Room).into_iter().chain(others) {
        let submission = Submission {
            operation,
            vouched: true,
            key_epoch: Some(7),
            claim: Some(ContentHash([3; 16])),
            ..sample(None)
        };
        let stamp = LaneStamp {
            lane: lane(),
            tenure: Tenure(9),
            attempt: 4,
            index: 2,
        };
        let sent = PeerMessage::Submit(stamp, Arc::new(submission));
        assert_eq!(
            append_request(to_request(&sent, None).unwrap()),
            Some((sent, None))
        );
    }
}

#[test]
fn every_entry_kind_round_trips() {
    for sent in (0..100).filter_map(EntryKind::from_code) {
        assert_eq!(kind(to_kind(sent).into()), Some(sent));
    }
}

#[test]
fn home_responses_round_trip() {
    let known = KnownEntry {
        key: MessageKey([1; 16]),
        sender: account("alice"),
        client_id: Some(4),
        content_hash: ContentHash([2; 16]),
        seq: Seq(12),
        mid: None,
        kind: EntryKind::FriendAccepted,
        timestamp_ns: 99,
        audience: vec![account("bob")],
        body: Some("edited".into()),
    };
    let refused = [
        Refusal::NotFriends,
        Refusal::Blocked,
        Refusal::OwnAccount,
        Refusal::AlreadyFriends,
        Refusal::NotAMember,
        Refusal::NotAllowed,
        Refusal::AlreadyMember,
        Refusal::Cancelled,
        Refusal::NoSuchRoom,
        Refusal::NothingPending,
        Refusal::OtherwiseRelated,
        Refusal::RoomFull,
        Refusal::BannedFromPrivate,
        Refusal::Malformed,
        Refusal::AlreadyApplied,
        Refusal::Muted,
        Refusal::RoomClosed,
        Refusal::TooManyAnnotations,
        Refusal::NotFederated,
        Refusal::NotHost,
        Refusal::Deferred,
        Refusal::TooManyRequests,
        Refusal::EventTooLarge,
        Refusal::Unchanged,
        Refusal::DiskFull,
        Refusal::InvitationInvalid,
        Refusal::AnnouncementOnly,
        Refusal::TooManyPins,
        Refusal::Superseded,
        Refusal::SlowMode { wait_ms: 1_500 },
    ];
    let mut all: Vec<Answer> = refused.into_iter().map(Answer::Refused).collect();
    all.extend([Answer::Conflict, Answer::Busy]);
    all.extend([None, Some(Seq(3))].map(|cursor| Answer::Known {
        known: Box::new(known.clone()),
        cursor,
    }));
    let openings = [
        PeerMessage::Opened(lane(), 5, Tenure(9)),
        PeerMessage::OpenRefused(lane(), 5, OpenRefusal::Busy),
        PeerMessage::OpenRefused(lane(), 5, OpenRefusal::NotHome),
    ];
    let answers = all
        .into_iter()
        .map(|answer| PeerMessage::Answer(lane(), 5, 6, answer));
    for sent in answers.chain(openings) {
        assert_eq!(append_reply(to_reply(sent.clone()).unwrap()), Some(sent));
    }
}

fn entry(seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        seq: Seq(seq),
        mid: None,
        kind: EntryKind::Message,
        key: MessageKey([seq as u8; 16]),
        sender: account("alice"),
        sender_class: DeviceClass(2),
        client_id: None,
        timestamp_ns: 1,
        audience: vec![account("bob")],
        body: Bytes::from_static(b"hello"),
    })
}

#[test]
fn deliveries_carry_an_entry_once() {
    let push = |to, entries| Push {
        to,
        conversation: lane().conversation,
        entries,
        cursor: Some(Seq(1)),
    };
    let since = Seq(0);
    let accounts = vec![account("bob")];
    let except = Some(SessionId(0));
    let named = Addressee::Accounts {
        accounts: accounts.clone().into(),
        except: None,
    };
    let removals = Arc::new(Removals { since, accounts });
    let sent = vec![
        push(Addressee::Session(SessionId(1)), vec![entry(2), entry(3)]),
        push(named, vec![entry(3)]),
        push(Addressee::Room { removals, except }, vec![entry(3)]),
    ];
    let sent_traces = vec![(MessageKey([3; 16]), trace())];
    let request = deliver_request(vec![(sent.clone(), sent_traces.clone())]);
    assert_eq!(request.entries.len(), 2);
    let (arrived, traces) = pushes(request).unwrap();
    assert_eq!(arrived, sent);
    assert_eq!(traces, sent_traces);
}

#[test]
fn delivery_of_an_unknown_kind_keeps_its_place_and_is_not_shown() {
    let push = Push {
        to: Addressee::Session(SessionId(1)),
        conversation: lane().conversation,
        entries: vec![entry(2), entry(3)],
        cursor: None,
    };
    let mut request = deliver_request(vec![(vec![push], Vec::new())]);
    request.entries[0].kind = 999;
    let (arrived, _) = pushes(request).unwrap();
    let shown = arrived[0]
        .entries
        .iter()
        .map(|entry| (entry.seq.0, entry.shown_to(&account("bob"))));
    assert_eq!(shown.collect::<Vec<_>>(), [(2, false), (3, true)]);
}

#[test]
fn deliveries_are_split_into_calls_within_the_size_limit() {
    let sized = |seq, bytes| {
        let entry = (*entry(seq)).clone();
        Arc::new(Entry {
            body: Bytes::from(vec![b'x'; bytes]),
            ..entry
        })
    };
    let push = |session, entries| Push {
        to: Addressee::Session(SessionId(session)),
        conversation: lane().conversation,
        entries,
        cursor: Some(Seq(1)),
    };
    let two = sized(2, 60);
    let three = sized(3, 30);
    let four = sized(4, 500);
    let batches = || {
        let many = vec![two.clone(), three.clone(), four.clone()];
        let first = vec![push(1, many), push(2, vec![four.clone()])];
        vec![
            (first, Vec::new()),
            (vec![push(3, vec![two.clone()])], Vec::new()),
        ]
    };
    assert_eq!(in_calls(batches(), 10_000), [batches()]);
    assert!(in_calls(Vec::new(), 100).is_empty());
    let calls = in_calls(batches(), 100);
    let told = |call: &Vec<(Vec<Push>, _)>| {
        let pushes = call.iter().flat_map(|(pushes, _)| pushes);
        let told = pushes.flat_map(|push| {
            let Addressee::Session(session) = push.to else {
                panic!("{push:?}")
            };
            push.entries.iter().map(move |entry| (session.0, entry.seq.0))
        });
        told.collect::<Vec<_>>()
    };
    let told: Vec<_> = calls.iter().map(told).collect();
    assert_eq!(
        told,
        [vec![(1, 2), (1, 3)], vec![(1, 4), (2, 4)], vec![(3, 2)]],
        "sessions that share an entry are in one call"
    );
}

#[test]
fn presence_messages_round_trip() {
    let registration = Registration {
        account: account("alice"),
        entry: SessionEntry {
            session: SessionId(7),
            node: NodeName::new("chat-2").unwrap(),
            class: DeviceClass(1),
            generation: Generation(8),
            logged_in_ms: 9,
            sessions_max: 0,
            foreign: Some(Box::new(tim_core::presence::ForeignSession {
                data_center: tim_core::id::DataCenterNumber(2),
                node: NodeName::new("west-1").unwrap(),
                session: SessionId(10),
            })),
        },
    };
    let one = vec![registration.clone()];
    assert_eq!(registrations(register_request(&one).entries), Some(one.clone()));
    let departure = Departure {
        account: registration.account.clone(),
        sessions: vec![registration.entry.clone()],
    };
    let changes = Replication {
        upserts: one.clone(),
        removals: one.clone(),
        renewals: vec![SessionId(1)],
        departures: vec![departure.clone()],
        told: vec![departure.clone(), departure.clone()],
    };
    assert_eq!(replication(replicate_request(&changes)), Some(changes));
    let shots = vec![Snapshot {
        shard: ShardId(4_095),
        complete: true,
        entries: one.into_iter().map(|registration| (registration, 17)).collect(),
        departures: vec![(departure, 4)],
    }];
    assert_eq!(snapshots(put_snapshot_request(&shots)), Some(shots));
    let found = vec![
        Lookup::Found(vec![registration.entry.clone()]),
        Lookup::Nobody,
        Lookup::Unknown {
            seen: vec![registration.entry],
        },
    ];
    assert_eq!(lookups(lookup_reply(found.clone())), found);
    assert_eq!(shards(&[4_096]), None, "there are only 4,096");
}

#[test]
fn presence_digests_round_trip() {
    use tim_core::id::ViewHash;
    use tim_core::presence::{Buckets, Comparison, Digest};
    let view = ViewHash(7);
    let mut sent = Digest::default();
    sent.add(SessionId(1));
    let mut request = presence::compare_request(view, &sent);
    assert_eq!(presence::digest(request.clone()), Some((view, sent)));
    request.sums.pop();
    assert_eq!(presence::digest(request), None);
    let result = Comparison {
        view,
        differing: Buckets(1 << 31 | 2),
        needs_list: true,
    };
    assert_eq!(presence::comparison(presence::compare_reply(result)), result);
}

#[test]
fn password_tags_round_trip() {
    let sent = [[1; 32], [2; 32]];
    assert_eq!(tags(&remember_request(sent)), Some(sent.to_vec()));
    assert_eq!(tag(&is_remembered_request(&sent[0])), Some(sent[0]));
    let short = Bytes::from_static(&[1; 31]);
    assert_eq!(tag(&peer::IsRememberedRequest { tag: short.clone() }), None);
    let with_a_short_one = peer::RememberRequest { tags: vec![short] };
    assert_eq!(tags(&with_a_short_one), None);
    let too_many = remember_request(vec![[1; 32]; TAGS_MAX + 1]);
    assert_eq!(tags(&too_many), None);
}
