//! A database outage withholds only that database's entries, and the client still gets the end of its offline
//! messages.

use super::*;

const AGAIN: Effect = Effect::FetchUndelivered { all: true };

/// Returns a session whose client has requested offline messages.
fn asked() -> Rig {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    rig
}

fn is_batch(effects: &[Effect]) -> bool {
    matches!(effects[0], Effect::SendOffline { .. })
}

#[test]
fn partial_result_is_delivered_and_the_search_retried() {
    let mut rig = asked();
    // A database that was only busy would have responded by now.
    for wait in [500, 1_000] {
        assert_eq!(rig.searched(&[(CHAT, 0, 1)], false), []);
        assert_eq!(rig.at(rig.now + wait - 1), []);
        assert_eq!(rig.at(rig.now + 1), [AGAIN]);
    }
    assert_eq!(rig.searched(&[(CHAT, 0, 1)], false), [fetch(0, 10)]);
    assert!(is_batch(&rig.fetched(vec![entry(1)], 0, 1)));
    assert!(rig.confirm(1).contains(&Effect::SendOfflineEnd));
    rig.event(Event::CursorMoved {
        conversation: CHAT,
        cursor: Seq(1),
    });
    // The retries back off up to the maximum.
    for wait in [2_000, 4_000, 4_000] {
        assert_eq!(rig.at(rig.now + wait - 1), []);
        assert_eq!(rig.at(rig.now + 1), [AGAIN]);
        rig.searched(&[(CHAT, 1, 1)], false);
    }
    rig.at(rig.now + 4_000);
    let found = rig.searched(&[(CHAT, 1, 1), (OTHER, 3, 4)], true);
    assert!(matches!(
        found[..],
        [Effect::FetchEntries {
            conversation: OTHER,
            ..
        }]
    ));
    let effects = rig.event(Event::Fetched {
        position: position(OTHER, 3, 4),
        entries: vec![entry(4)],
        skip: None,
    });
    assert_eq!(written(&effects), [(4, Some(2))], "like any message");
}

#[test]
fn offline_request_ends_when_the_search_times_out() {
    for failed in [true, false] {
        let mut rig = asked();
        if failed {
            assert_eq!(rig.event(Event::UndeliveredFailed), []);
        }
        let wait = Config::default().offline_search_ms;
        assert!(!rig.at(wait - 1).contains(&Effect::SendOfflineEnd));
        assert!(rig.at(wait).contains(&Effect::SendOfflineEnd));
        assert_eq!(rig.undelivered(&[(CHAT, 0, 1)]), [fetch(0, FIRST)]);
        assert_eq!(written(&rig.fetched(vec![entry(1)], 0, 1)), [(1, Some(1))]);
    }
}

#[test]
fn unreadable_conversation_delays_no_other() {
    for answered in [true, false] {
        let mut rig = asked();
        let other = Effect::FetchEntries {
            conversation: OTHER,
            after: Some(Seq(0)),
            limit: 9,
        };
        assert_eq!(
            rig.undelivered(&[(CHAT, 0, 1), (OTHER, 0, 1)]),
            [fetch(0, 10), other]
        );
        rig.event(Event::Fetched {
            position: position(OTHER, 0, 1),
            entries: vec![entry(1)],
            skip: None,
        });
        let effects = if answered {
            rig.event(Event::FetchFailed(CHAT))
        } else {
            rig.at(Config::default().answer_timeout_ms)
        };
        assert!(is_batch(&effects));
        let mut effects = rig.confirm(1);
        assert!(effects.contains(&Effect::SendOfflineEnd));
        effects.extend(rig.at(rig.now + 500));
        assert!(effects.contains(&fetch(0, FIRST + 1)), "{effects:?}");
        assert_eq!(written(&rig.fetched(vec![entry(1)], 0, 1)), [(1, Some(2))]);
    }
}
