//! Notices that another device class of the account has acknowledged.

use super::*;
use crate::conversation::{MemberCursor, Relations};

fn accepted(seq: u64) -> Arc<Entry> {
    let mut notice = (*entry(seq)).clone();
    notice.kind = EntryKind::FriendAccepted;
    Arc::new(notice)
}

/// Another class has acknowledged everything up to `seq`.
fn up_to(seq: u64) -> SettledNotices {
    let cursor = MemberCursor {
        account: account("me"),
        class: DeviceClass(2),
        cursor: Seq(seq),
    };
    SettledNotices::of(&[cursor], &account("me"), DeviceClass(1), Relations::FRIENDS)
}

#[test]
fn notices_acknowledged_before_login_are_skipped_but_not_messages() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    let position = Position {
        settled: up_to(3),
        ..position(CHAT, 0, 4)
    };
    rig.event(Event::Undelivered {
        positions: vec![position],
        complete: true,
    });
    let effects = rig.fetched(vec![accepted(1), entry(2), accepted(3), accepted(4)], 0, 4);
    let [Effect::SendOffline { entries, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    let seqs: Vec<u64> = entries.iter().map(|(_, entry)| entry.seq.0).collect();
    assert_eq!(seqs, [2, 4]);
}

#[test]
fn notice_during_a_session_is_sent_even_if_acknowledged_elsewhere() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 1, 1)]);
    // The gap is fetched from the database, which already has the other device's cursor.
    assert_eq!(rig.push(3..=3, 1), [fetch(1, FIRST)]);
    let effects = rig.event(Event::Fetched {
        position: Position {
            settled: up_to(3),
            ..position(CHAT, 1, 3)
        },
        entries: vec![accepted(2), entry(3)],
        skip: None,
    });
    let told: Vec<u64> = written(&effects).into_iter().map(|(seq, _)| seq).collect();
    assert_eq!(told, [2, 3]);
}

#[test]
fn notice_for_the_clients_own_request_is_sent_in_order() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    let own = Arc::new(Entry {
        sender: account("me"),
        ..(*accepted(1)).clone()
    });
    rig.event(Event::Accepted {
        conversation: CHAT,
        entry: Arc::clone(&own),
        cursor: Some(Seq(0)),
        repeated: false,
    });
    let position = Position {
        settled: up_to(1),
        ..position(CHAT, 0, 2)
    };
    rig.event(Event::Undelivered {
        positions: vec![position],
        complete: true,
    });
    let mut effects = rig.at(Config::default().offline_wait_ms);
    effects.extend(rig.fetched(vec![own, entry(2)], 0, 2));
    assert_eq!(written(&effects), [(1, None), (2, Some(1))]);
}

#[test]
fn notice_since_the_login_is_sent_although_the_first_search_is_late() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::Undelivered {
        positions: vec![Position {
            settled: up_to(1_000),
            ..position(CHAT, 998, 1_000)
        }],
        complete: true,
    });
    rig.at(Config::default().offline_wait_ms);
    let effects = rig.fetched(vec![accepted(999), accepted(1_000)], 998, 1_000);
    assert_eq!(written(&effects), [(1_000, Some(1))]);
}
