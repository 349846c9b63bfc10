//! The echoes of a session's own submissions.

use super::*;

#[test]
fn an_echo_counts_as_confirmed_at_the_next_frame() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let accepted = |seq, repeated| Event::Accepted {
        conversation: CHAT,
        entry: from("me", seq),
        cursor: Some(Seq(0)),
        repeated,
    };
    assert_eq!(written(&rig.event(accepted(1, false))), [(1, None)]);
    assert_eq!(rig.event(accepted(1, false)), []);
    // A resent submission gets another echo, and moves no cursor.
    assert_eq!(written(&rig.event(accepted(1, true))), [(1, None)]);
    assert_eq!(rig.event(Event::Frame), [moved(0, 1)]);
}

#[test]
fn cursor_update_for_echoes_is_deferred_under_load() {
    let echoed = || {
        let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
        rig.event(Event::Accepted {
            conversation: CHAT,
            entry: from("me", 1),
            cursor: None,
            repeated: false,
        });
        assert_eq!(rig.event(Event::FrameUnderLoad), []);
        rig
    };
    let at_the_end: Vec<_> = echoed().session.unsaved().collect();
    assert_eq!(at_the_end, [(CHAT, Seq(0), Seq(1))]);
    assert_eq!(echoed().event(Event::StopDelivery), [moved(0, 1)]);
    assert!(echoed().at(Config::default().check_ms).contains(&moved(0, 1)));
    let mut rig = echoed();
    assert_eq!(written(&rig.push(2..=2, 0)), [(2, Some(1))]);
    assert_eq!(rig.session.caught_up().count(), 0);
    assert_eq!(rig.confirm(1), [moved(0, 2)]);
    assert!(rig.session.caught_up().eq([(CHAT, Seq(2))]));
}

/// A submission that is resent after a reconnect, before the session knows its position.
fn repeated(seq: u64) -> Event {
    Event::Accepted {
        conversation: CHAT,
        entry: from("me", seq),
        cursor: Some(Seq(0)),
        repeated: true,
    }
}

#[test]
fn lost_echo_is_sent_although_the_cursor_is_past_it() {
    // The client sent further frames on the old session, so the lost echoes count as acknowledged.
    let answers = |rig: &mut Rig| [rig.undelivered(&[(CHAT, 3, 3)]), rig.fetched(vec![], 3, 3)].concat();
    for (place, outcome) in [(2, vec![(2, None)]), (3, vec![(3, None)]), (4, vec![(4, None)])] {
        let mut rig = Rig::new(Config::default());
        rig.event(Event::Registered);
        assert_eq!(written(&rig.event(repeated(place))), []);
        assert_eq!(written(&answers(&mut rig)), outcome);
        // It is echoed only once.
        assert_eq!(
            written(&rig.push(4..=4, 3)),
            if place == 4 { vec![] } else { vec![(4, Some(1))] }
        );
    }
    // The same holds if the cursor comes with the home's response.
    let (mut rig, _) = Rig::ready(Config::default(), &[]);
    let known = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 2),
        cursor: Some(Seq(3)),
        repeated: true,
    };
    let history = vec![entry(1), from("me", 2), entry(3)];
    let effects = [
        rig.event(known),
        rig.fetched(vec![], 3, 3),
        rig.at(rig.now + Config::default().retry_ms),
        rig.fetched(history, 3, 3),
    ];
    assert_eq!(effects[2], [fetch(0, FIRST)]);
    assert_eq!(written(&effects.concat()), [(2, None)]);
}

#[test]
fn message_acknowledged_first_by_another_device_is_echoed() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 5, 5)]);
    let first = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 4),
        cursor: Some(Seq(5)),
        repeated: false,
    };
    assert_eq!(written(&rig.event(first)), [(4, None)]);
}

#[test]
fn message_erased_before_its_echo_is_still_echoed() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let accepted = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 2),
        cursor: Some(Seq(0)),
        repeated: false,
    };
    assert_eq!(rig.event(accepted), [fetch(0, FIRST)]);
    let tombstone = Arc::new(Entry {
        kind: EntryKind::Tombstone,
        ..(*from("me", 2)).clone()
    });
    let effects = rig.fetched(vec![entry(1), tombstone], 0, 2);
    assert_eq!(written(&effects), [(1, Some(1)), (2, None)]);
}

#[test]
fn message_found_erased_before_the_homes_response_is_echoed() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 1)]);
    let tombstone = Arc::new(Entry {
        kind: EntryKind::Tombstone,
        ..(*from("me", 1)).clone()
    });
    assert_eq!(written(&rig.fetched(vec![tombstone], 0, 1)), []);
    let stored = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 1),
        cursor: Some(Seq(0)),
        repeated: false,
    };
    assert_eq!(written(&rig.event(stored.clone())), [(1, None)]);
    assert_eq!(written(&rig.event(stored)), []);
}

#[test]
fn echoes_beyond_the_limit_are_written_out_of_order() {
    let config = Config {
        max_owed_echoes: 2,
        ..Config::default()
    };
    let mut rig = Rig::new(config);
    rig.event(Event::Registered);
    let written: Vec<_> = (11..=13)
        .flat_map(|seq| written(&rig.event(repeated(seq))))
        .collect();
    assert_eq!(written, [(13, None)]);
}

/// A push of an entry that another device of the account sent.
fn written_elsewhere(seq: u64) -> Event {
    Event::Pushed {
        conversation: CHAT,
        entries: vec![from("me", seq)],
        cursor: Some(Seq(0)),
    }
}

fn copy(sync_id: u32, seq: u64) -> Effect {
    Effect::SendCopy {
        sync_id,
        conversation: CHAT,
        entry: from("me", seq),
    }
}

#[test]
fn copy_from_another_device_needs_a_receipt_not_just_a_frame() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(rig.event(written_elsewhere(1)), [copy(1, 1)]);
    // The client may have sent this frame before it received the copy.
    assert_eq!(rig.event(Event::Frame), []);
    assert!(!rig.session.is_settled());
    assert_eq!(rig.event(Event::Confirmed(1)), [moved(0, 1)]);
}

#[test]
fn copy_without_a_receipt_is_resent_with_a_sync_id() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(rig.event(written_elsewhere(1)), [copy(1, 1)]);
    let due = rig.now + Config::default().confirm_timeout_ms;
    assert_eq!(written(&rig.at(due)), [(1, Some(2))]);
    assert_eq!(rig.confirm(2), [moved(0, 1)]);
}

#[test]
fn entry_that_overtakes_the_homes_response_is_echoed_once() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(rig.event(written_elsewhere(1)), [copy(1, 1)]);
    let stored = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 1),
        cursor: Some(Seq(0)),
        repeated: false,
    };
    assert_eq!(rig.event(stored), []);
}

fn in_room(kind: EntryKind, sender: &str, seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        kind,
        ..(*from(sender, seq)).clone()
    })
}

/// Returns the session of a former member whose window ends at entry 5, and whose revocations are stored at
/// `seqs`.
fn revoked_after_leaving(seqs: &[u64]) -> Rig {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 5, 5)]);
    for seq in seqs {
        let effects = rig.event(Event::Accepted {
            conversation: CHAT,
            entry: in_room(EntryKind::RoomRevoke, "me", *seq),
            cursor: None,
            repeated: false,
        });
        assert_eq!(written(&effects), []);
    }
    rig
}

fn skipped(from: u64, to: u64, head: u64, entries: Vec<Arc<Entry>>) -> Event {
    Event::Fetched {
        position: position(CHAT, 5, head),
        entries,
        skip: Some((Seq(from), Seq(to))),
    }
}

#[test]
fn former_members_revocations_are_echoed_and_end_the_reads() {
    let mut rig = revoked_after_leaving(&[8, 11]);
    let effects = rig.event(skipped(5, 20, 5, vec![]));
    assert_eq!(written(&effects), [(8, Some(1))]);
    assert!(effects.contains(&fetch(8, FIRST - 1)), "{effects:?}");
    assert_eq!(written(&rig.event(skipped(8, 20, 5, vec![]))), [(11, Some(2))]);
    rig.confirm(1);
    rig.confirm(2);
    assert!(rig.session.caught_up().eq([(CHAT, Seq(11))]));
}

#[test]
fn former_members_revocation_precedes_the_entries_after_a_rejoin() {
    let mut rig = revoked_after_leaving(&[8]);
    let later = || vec![in_room(EntryKind::RoomMessage, "peer", 21)];
    assert_eq!(written(&rig.event(skipped(5, 20, 21, later()))), [(8, Some(1))]);
    assert_eq!(written(&rig.event(skipped(8, 20, 21, later()))), [(21, Some(2))]);
}

#[test]
fn former_members_position_does_not_follow_the_rooms_head() {
    let mut rig = revoked_after_leaving(&[]);
    rig.event(skipped(5, 1_000, 5, vec![]));
    assert_eq!(rig.session.position(&CHAT), Some(Seq(5)));
}
