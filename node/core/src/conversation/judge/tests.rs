mod annotations;
mod encryption;

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::fixture::account;
use crate::id::{ContentHash, DeviceClass, Epoch, MessageKey, Mid, Seq, Version};
use crate::placement::direct_conversation;

fn submission(from: &str, to: &str, number: u8, operation: Operation) -> Submission {
    Submission {
        key: MessageKey([number; 16]),
        conversation: direct_conversation(&account(from), &account(to)),
        sender: account(from),
        peer: account(to),
        sender_class: DeviceClass(1),
        operation,
        client_id: None,
        content_hash: ContentHash([number; 16]),
        attempt: 1,
        vouched: false,
        key_epoch: None,
        body: Bytes::from(vec![number]),
        replicated: None,
        federated: None,
        claim: None,
    }
}

fn message(from: &str, to: &str, number: u8) -> Submission {
    submission(from, to, number, Operation::Message)
}

fn friends() -> ConversationState {
    ConversationState {
        relations: Relations::FRIENDS,
        ..ConversationState::default()
    }
}

fn batch(expected: u64, submissions: Vec<Submission>) -> ConversationBatch {
    ConversationBatch {
        conversation: submissions[0].conversation,
        expected_version: Version(expected),
        epoch: Epoch(1),
        room_members_max: 100,
        encrypted_members_max: 100,
        last_sent_ns: std::collections::BTreeMap::new(),
        submissions: submissions.into_iter().map(Arc::new).collect(),
    }
}

fn apply(
    state: &ConversationState,
    known: &[KnownEntry],
    batch: &ConversationBatch,
    now: i64,
) -> (Vec<Verdict>, ConversationState, bool) {
    let found = Found {
        known,
        targets: known,
        ..Found::default()
    };
    match decide(state, found, batch, now) {
        Decision::Apply {
            verdicts,
            state,
            changed,
            ..
        } => (verdicts, state, changed),
        Decision::Conflict { .. } => panic!("conflict"),
    }
}

fn stored(verdict: &Verdict) -> &Entry {
    match verdict {
        Verdict::Store { entry, .. } => entry,
        other => panic!("not stored: {other:?}"),
    }
}

fn known_of(entry: &Entry, submission: &Submission) -> KnownEntry {
    KnownEntry::of(entry, submission.content_hash)
}

#[test]
fn batch_is_numbered_densely_and_raises_the_version_once() {
    let (verdicts, state, changed) = apply(
        &friends(),
        &[],
        &batch(0, vec![message("a", "b", 1), message("b", "a", 2)]),
        50,
    );
    assert_eq!(stored(&verdicts[0]).seq, Seq(1));
    assert_eq!(stored(&verdicts[1]).seq, Seq(2));
    assert_eq!((state.head, state.version, changed), (Seq(2), Version(1), true));
}

#[test]
fn system_message_needs_no_friendship_and_is_deduplicated() {
    let mut told = submission("a", "b", 1, Operation::System);
    told.sender = AccountId::system();
    told.client_id = Some(7);
    let (verdicts, state, _) = apply(
        &ConversationState::default(),
        &[],
        &batch(0, vec![told.clone()]),
        5,
    );
    let entry = stored(&verdicts[0]).clone();
    assert_eq!(
        (entry.kind, state.relations),
        (EntryKind::System, Relations::default())
    );
    assert!(entry.shown_to(&account("b")));
    assert_eq!(told.recipients(), [account("b")]);
    let mut again = told.clone();
    again.key = MessageKey([9; 16]);
    let (verdicts, _, changed) = apply(&state, &[known_of(&entry, &told)], &batch(1, vec![again]), 6);
    assert!(matches!(&verdicts[0], Verdict::Known(known) if known.seq == Seq(1)) && !changed);
}

#[test]
fn frame_repeats_a_rest_message_with_its_id_unless_an_earlier_account_sent_that() {
    let with_id = |from, to, number, content_hash| Submission {
        client_id: Some(7),
        content_hash,
        ..message(from, to, number)
    };
    let posted = with_id("a", "b", 1, ContentHash::ANY);
    let (verdicts, state, _) = apply(&friends(), &[], &batch(0, vec![posted.clone()]), 1);
    let known = [known_of(stored(&verdicts[0]), &posted)];
    let mut reused = RoomMember::non_member(account("a"));
    reused.windows.open(Seq(1));
    for (from, to, members, is_repeat) in [
        ("a", "b", vec![], true),
        ("b", "a", vec![], false),
        ("a", "b", vec![reused], false),
    ] {
        let found = Found {
            known: &known,
            members: &members,
            ..Found::default()
        };
        let frame = batch(1, vec![with_id(from, to, 2, ContentHash([2; 16]))]);
        let Decision::Apply { verdicts, .. } = decide(&state, found, &frame, 2) else {
            panic!("conflict")
        };
        assert_eq!(matches!(verdicts[0], Verdict::Known(_)), is_repeat, "{members:?}");
    }
}

#[test]
fn timestamps_increase_when_the_clock_goes_back() {
    let state = ConversationState {
        last_timestamp_ns: 900,
        ..friends()
    };
    let (verdicts, after, _) = apply(&state, &[], &batch(0, vec![message("a", "b", 1)]), 50);
    assert_eq!(stored(&verdicts[0]).timestamp_ns, 901);
    assert_eq!(after.last_timestamp_ns, 901);
}

#[test]
fn version_conflict_reports_stored_entries() {
    let state = ConversationState {
        version: Version(7),
        ..friends()
    };
    let one = message("a", "b", 1);
    let two = message("a", "b", 2);
    let (verdicts, _, _) = apply(&friends(), &[], &batch(0, vec![one.clone()]), 1);
    let known = known_of(stored(&verdicts[0]), &one);
    let found = Found {
        known: std::slice::from_ref(&known),
        ..Found::default()
    };
    let decision = decide(&state, found, &batch(6, vec![one, two]), 1);
    assert_eq!(
        decision,
        Decision::Conflict {
            known: vec![Some(known), None]
        }
    );
}

#[test]
fn duplicates_are_detected_before_permissions() {
    let sent = message("a", "b", 1);
    let (verdicts, _, _) = apply(&friends(), &[], &batch(0, vec![sent.clone()]), 1);
    let known = known_of(stored(&verdicts[0]), &sent);
    let strangers = ConversationState {
        relations: Relations::default(),
        ..friends()
    };
    let again = Submission { attempt: 2, ..sent };
    let (verdicts, after, changed) = apply(
        &strangers,
        std::slice::from_ref(&known),
        &batch(0, vec![again]),
        1,
    );
    assert_eq!(verdicts, [Verdict::Known(known)]);
    assert_eq!((after, changed), (strangers, false));
}

#[test]
fn only_a_refused_retry_raises_the_version() {
    let strangers = ConversationState::default();
    let first = message("a", "b", 1);
    let (verdicts, after, changed) = apply(&strangers, &[], &batch(0, vec![first.clone()]), 1);
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::NotFriends)]);
    assert_eq!((after.version, changed), (Version(0), false));
    let again = Submission { attempt: 2, ..first };
    let (_, after, changed) = apply(&strangers, &[], &batch(0, vec![again]), 1);
    assert_eq!((after.version, after.head, changed), (Version(1), Seq(0), true));
}

#[test]
fn client_retry_is_a_duplicate_only_with_equal_content() {
    let sent = Submission {
        client_id: Some(77),
        ..message("a", "b", 1)
    };
    let (verdicts, state, _) = apply(&friends(), &[], &batch(0, vec![sent.clone()]), 1);
    let known = [known_of(stored(&verdicts[0]), &sent)];
    let retry = Submission {
        key: MessageKey([9; 16]),
        ..sent.clone()
    };
    let other_text = Submission {
        content_hash: ContentHash([8; 16]),
        key: MessageKey([8; 16]),
        ..sent.clone()
    };
    let other_sender = Submission {
        sender: account("b"),
        peer: account("a"),
        key: MessageKey([7; 16]),
        ..sent
    };
    let (verdicts, _, _) = apply(
        &state,
        &known,
        &batch(1, vec![retry, other_text, other_sender]),
        1,
    );
    assert!(matches!(&verdicts[0], Verdict::Known(entry) if entry.seq == Seq(1)));
    assert_eq!(stored(&verdicts[1]).seq, Seq(2));
    assert_eq!(stored(&verdicts[2]).seq, Seq(3));
}

#[test]
fn friendship_needs_a_request_from_both_sides() {
    let ask = submission("a", "b", 1, Operation::AddFriend);
    let (verdicts, state, _) = apply(&ConversationState::default(), &[], &batch(0, vec![ask]), 1);
    assert_eq!(stored(&verdicts[0]).kind, EntryKind::FriendRequest);
    assert!(!state.relations.are_friends());
    let answer = submission("b", "a", 2, Operation::AddFriend);
    let (verdicts, state, _) = apply(&state, &[], &batch(1, vec![answer]), 1);
    let accepted = stored(&verdicts[0]);
    assert_eq!(accepted.kind, EntryKind::FriendAccepted);
    assert!(accepted.shown_to(&account("a")) && accepted.shown_to(&account("b")));
    assert!(matches!(
        verdicts[0],
        Verdict::Store {
            becomes_friends: true,
            refusal: None,
            ..
        }
    ));
    assert!(state.relations.are_friends());
    let more = submission("a", "b", 3, Operation::AddFriend);
    let (verdicts, _, _) = apply(&state, &[], &batch(2, vec![more]), 1);
    let repeated = stored(&verdicts[0]);
    assert_eq!(repeated.kind, EntryKind::FriendRepeated);
    assert!(!repeated.shown_to(&account("a")) && repeated.shown_to(&account("b")));
    let Verdict::Store {
        refusal,
        becomes_friends,
        ..
    } = &verdicts[0]
    else {
        panic!()
    };
    assert_eq!(
        (refusal.map(Refusal::wire_code), *becomes_friends),
        (Some(4117), false)
    );
}

#[test]
fn pre_authorisation_does_not_override_a_block() {
    let vouched = |number, operation| Submission {
        vouched: true,
        ..submission("a", "b", number, operation)
    };
    let stranger = ConversationState::default();
    let (verdicts, state, _) = apply(&stranger, &[], &batch(0, vec![vouched(1, Operation::Message)]), 1);
    assert_eq!(stored(&verdicts[0]).kind, EntryKind::Message);
    let block = submission("b", "a", 2, Operation::BlockAccount);
    let (_, state, _) = apply(&state, &[], &batch(1, vec![block]), 1);
    let tries = [
        Operation::Message,
        Operation::Application,
        Operation::Revoke(Mid(1)),
    ];
    let tries = tries
        .into_iter()
        .zip(3..)
        .map(|(operation, number)| vouched(number, operation))
        .collect();
    let (verdicts, state, _) = apply(&state, &[], &batch(2, tries), 1);
    assert!(
        verdicts
            .iter()
            .all(|verdict| *verdict == Verdict::Refuse(Refusal::Blocked))
    );
    // The blocking account may still send a pre-authorised message.
    let other_way = Submission {
        vouched: true,
        ..message("b", "a", 9)
    };
    let (verdicts, _, _) = apply(&state, &[], &batch(2, vec![other_way]), 1);
    assert_eq!(stored(&verdicts[0]).kind, EntryKind::Message);
}

#[test]
fn friend_request_to_a_blocker_or_oneself_is_refused() {
    let side = Side::of(&account("b"), &account("a"));
    let blocked = ConversationState {
        relations: Relations::default().with(side, Relation::Blocked),
        ..ConversationState::default()
    };
    let (verdicts, _, _) = apply(
        &blocked,
        &[],
        &batch(0, vec![submission("a", "b", 1, Operation::AddFriend)]),
        1,
    );
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::Blocked)]);
    let (verdicts, _, _) = apply(
        &friends(),
        &[],
        &batch(0, vec![submission("a", "a", 1, Operation::AddFriend)]),
        1,
    );
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::OwnAccount)]);
    let (verdicts, _, _) = apply(&friends(), &[], &batch(0, vec![message("a", "a", 2)]), 1);
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::NotFriends)]);
}

#[test]
fn pre_authorised_message_to_oneself_has_one_recipient() {
    let note = Submission {
        vouched: true,
        ..message("a", "a", 1)
    };
    assert_eq!(note.recipients(), [account("a")]);
    let (verdicts, _, _) = apply(&ConversationState::default(), &[], &batch(0, vec![note]), 1);
    assert_eq!(stored(&verdicts[0]).kind, EntryKind::Message);
}

fn with(one: Relation, other: Relation) -> ConversationState {
    let side = Side::of(&account("a"), &account("b"));
    ConversationState {
        relations: Relations::default().with(side, one).with(side.other(), other),
        ..ConversationState::default()
    }
}

#[test]
fn removal_and_block_end_a_relation() {
    use Relation::{Added, Blocked, None};
    let remove = Operation::RemoveFriend;
    let block = Operation::BlockAccount;
    for (before, operation, after, kind) in [
        ((Added, Added), remove, (None, None), EntryKind::FriendRemoved),
        ((None, Added), remove, (None, None), EntryKind::FriendRemoved),
        ((Blocked, None), remove, (None, None), EntryKind::FriendRemoved),
        (
            (Blocked, Blocked),
            remove,
            (None, Blocked),
            EntryKind::Unannounced,
        ),
        ((None, None), block, (Blocked, None), EntryKind::AccountBlocked),
        ((Added, Added), block, (Blocked, None), EntryKind::Unannounced),
        (
            (Added, Blocked),
            block,
            (Blocked, Blocked),
            EntryKind::Unannounced,
        ),
    ] {
        let asked = batch(0, vec![submission("a", "b", 1, operation)]);
        let (verdicts, state, _) = apply(&with(before.0, before.1), &[], &asked, 1);
        assert_eq!(
            state.relations,
            with(after.0, after.1).relations,
            "{before:?} {operation:?}"
        );
        assert_eq!(stored(&verdicts[0]).kind, kind, "{before:?} {operation:?}");
    }
    let nothing = batch(0, vec![submission("a", "b", 1, remove)]);
    let (verdicts, _, changed) = apply(&ConversationState::default(), &[], &nothing, 1);
    assert_eq!(
        (verdicts, changed),
        (vec![Verdict::Refuse(Refusal::NotRelated)], false)
    );
    let (verdicts, _, _) = apply(&with(None, Blocked), &[], &nothing, 1);
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::Unchanged)]);
    let oneself = batch(0, vec![submission("a", "a", 1, block)]);
    let (verdicts, _, _) = apply(&ConversationState::default(), &[], &oneself, 1);
    assert_eq!(verdicts, [Verdict::Refuse(Refusal::OwnAccount)]);
}

#[test]
fn message_is_erased_once_and_only_by_the_entitled_account() {
    let sent = message("a", "b", 1);
    let (verdicts, state, _) = apply(&friends(), &[], &batch(0, vec![sent.clone()]), 1);
    let known = [known_of(stored(&verdicts[0]), &sent)];
    let revoke = Operation::Revoke(Mid(1));
    let burn = Operation::Burn(Mid(1));
    let refused = [
        (submission("b", "a", 2, revoke), Refusal::NotTheirs),
        (submission("a", "b", 3, burn), Refusal::NotTheirs),
        (
            submission("a", "b", 4, Operation::Revoke(Mid(2))),
            Refusal::NoSuchMessage,
        ),
    ];
    let (asked, refusals): (Vec<_>, Vec<_>) = refused.into_iter().unzip();
    let (verdicts, _, changed) = apply(&state, &known, &batch(1, asked), 1);
    assert_eq!(
        verdicts,
        refusals.into_iter().map(Verdict::Refuse).collect::<Vec<_>>()
    );
    assert!(!changed);
    for (from, to, operation, kind) in [
        ("a", "b", revoke, EntryKind::Revoke),
        ("b", "a", burn, EntryKind::Burn),
    ] {
        let asked = vec![
            submission(from, to, 5, operation),
            submission(from, to, 6, operation),
        ];
        let (verdicts, after, _) = apply(&state, &known, &batch(1, asked), 1);
        assert_eq!(
            (stored(&verdicts[0]).kind, stored(&verdicts[0]).seq),
            (kind, Seq(2))
        );
        assert!(matches!(
            verdicts[0],
            Verdict::Store {
                erases: Some(Seq(1)),
                ..
            }
        ));
        assert_eq!(verdicts[1], Verdict::Refuse(Refusal::NoSuchMessage), "only once");
        assert_eq!(after.head, Seq(2));
    }
    let strangers = ConversationState {
        relations: Relations::default(),
        ..state
    };
    let revokes = vec![submission("b", "a", 6, revoke), submission("a", "b", 7, revoke)];
    let (verdicts, _, _) = apply(&strangers, &known, &batch(1, revokes), 1);
    assert_eq!(verdicts[0], Verdict::Refuse(Refusal::NotFriends));
    assert_eq!(
        stored(&verdicts[1]).kind,
        EntryKind::Revoke,
        "its author needs no friendship"
    );
}

#[test]
fn relations_round_trip_through_their_byte() {
    for byte in 0..=u8::MAX {
        if let Some(relations) = Relations::from_byte(byte) {
            assert_eq!(relations.to_byte(), byte);
        }
    }
    assert_eq!(Relations::FRIENDS.to_byte(), 0x11);
    assert_eq!(Relations::from_byte(0x33), None);
}

fn any_submission() -> impl Strategy<Value = Submission> {
    (
        0u8..12,
        any::<bool>(),
        0u8..20,
        prop::option::of(1i64..4),
        0u8..3,
        1u32..3,
    )
        .prop_map(|(number, forward, operation, client_id, content, attempt)| {
            let (from, to) = if forward { ("a", "b") } else { ("b", "a") };
            let operation = match operation {
                0..4 => Operation::AddFriend,
                4 => Operation::RemoveFriend,
                5 => Operation::BlockAccount,
                6 => Operation::Application,
                7 | 8 => Operation::Revoke(Mid(u64::from(number))),
                9 => Operation::Burn(Mid(u64::from(number))),
                _ => Operation::Message,
            };
            Submission {
                client_id,
                content_hash: ContentHash([content; 16]),
                attempt,
                ..submission(from, to, number, operation)
            }
        })
}

proptest! {
    /// For any submissions in any batches: sequence numbers have no gaps, time and version never decrease,
    /// each key gets one number, and a batch that reports no change leaves the state as it was.
    #[test]
    fn decisions_keep_their_invariants(
        batches in prop::collection::vec((prop::collection::vec(any_submission(), 1..6), 0i64..100), 1..8),
    ) {
        let mut state = ConversationState::default();
        let mut entries: Vec<KnownEntry> = Vec::new();
        for (submissions, now) in batches {
            let batch = batch(state.version.0, submissions);
            let (verdicts, after, changed) = apply(&state, &entries, &batch, now);
            prop_assert_eq!(verdicts.len(), batch.submissions.len());
            prop_assert_eq!(after.version.0, state.version.0 + u64::from(changed));
            if !changed {
                prop_assert_eq!(&after, &state);
            }
            let mut head = state.head;
            for (verdict, submission) in verdicts.iter().zip(&batch.submissions) {
                match verdict {
                    Verdict::Store { entry, erases, .. } => {
                        if let Some(erased) = erases {
                            let erased = entries.iter_mut().find(|known| known.seq == *erased).unwrap();
                            prop_assert_eq!(erased.kind, EntryKind::Message);
                            erased.kind = EntryKind::Tombstone;
                        }
                        prop_assert_eq!(entry.seq, head.next());
                        prop_assert!(entry.timestamp_ns > state.last_timestamp_ns);
                        prop_assert!(entries.iter().all(|known| known.key != entry.key));
                        head = entry.seq;
                        entries.push(known_of(entry, submission));
                    }
                    // A later submission of the same batch may have erased it.
                    Verdict::Known(known) => prop_assert!(entries.iter().any(|entry| entry.key == known.key)),
                    Verdict::Refuse(_) => prop_assert!(changed || submission.attempt == 1),
                }
            }
            prop_assert_eq!(head, after.head);
            state = after;
        }
    }
}

#[test]
fn new_owner_of_an_id_finds_no_earlier_message() {
    use Operation::{Burn, Delete, Edit, React, Revoke};
    let sent = batch(
        0,
        vec![message("a", "b", 1), message("b", "a", 2), message("b", "a", 3)],
    );
    let (verdicts, state, _) = apply(&friends(), &[], &sent, 1);
    let known = verdicts
        .iter()
        .map(|verdict| KnownEntry::of(stored(verdict), ContentHash::default()));
    let known: Vec<_> = known.collect();
    let mut mark = RoomMember::non_member(account("a"));
    mark.windows.open(Seq(2));
    let refusal = |operation| {
        let found = Found {
            targets: &known,
            members: std::slice::from_ref(&mark),
            ..Found::default()
        };
        match decide(
            &state,
            found,
            &batch(1, vec![submission("a", "b", 9, operation)]),
            2,
        ) {
            Decision::Apply { verdicts, .. } => match verdicts[0] {
                Verdict::Refuse(refusal) => Some(refusal),
                _ => None,
            },
            Decision::Conflict { .. } => panic!("conflict"),
        }
    };
    for operation in [Revoke(Mid(1)), Edit(Mid(1)), Burn(Mid(2)), React(Mid(2))] {
        assert_eq!(refusal(operation), Some(Refusal::NoSuchMessage), "{operation:?}");
    }
    for operation in [Delete(Mid(1)), Burn(Mid(3)), React(Mid(3))] {
        assert_eq!(refusal(operation), None, "{operation:?}");
    }
}
