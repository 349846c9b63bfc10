//! A long backlog in one conversation, with and without a gap.

use std::collections::VecDeque;

use super::*;

fn notice(sender: &str, seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        kind: EntryKind::Application,
        key: Entry::GAP_KEY,
        ..Entry::clone(&from(sender, seq))
    })
}

/// Returns a gap from 1 to 998 that keeps entry 500.
fn abridged(sender: &str) -> Event {
    Event::Abridged {
        position: position(CHAT, 0, 1_000),
        after: Seq(0),
        entries: vec![notice(sender, 1), entry(500), entry(999), entry(1_000)],
    }
}

/// Returns a session that has begun to fetch its backlog.
fn behind(head: u64, asks: bool) -> (Rig, Vec<Effect>) {
    if !asks {
        return Rig::ready(Config::default(), &[(CHAT, 0, head)]);
    }
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    let effects = rig.undelivered(&[(CHAT, 0, head)]);
    (rig, effects)
}

/// Answers all fetches and acknowledges all frames. Returns the delivered entries and the number of fetches.
fn drain(rig: &mut Rig, effects: Vec<Effect>, head: u64) -> (Vec<u64>, u64) {
    let mut effects = VecDeque::from(effects);
    let mut delivered = Vec::new();
    let mut fetches = 0;
    while let Some(effect) = effects.pop_front() {
        match effect {
            Effect::FetchEntries {
                after: Some(Seq(after)),
                limit,
                ..
            } => {
                fetches += 1;
                let entries = (after + 1..=head).take(limit as usize).map(entry);
                effects.extend(rig.fetched(entries.collect(), 0, head));
            }
            Effect::SendEntry { sync_id, entry, .. } => {
                delivered.push(entry.seq.0);
                effects.extend(rig.confirm(sync_id.unwrap()));
            }
            Effect::SendOffline { sync_id, entries } => {
                delivered.extend(entries.iter().map(|(_, entry)| entry.seq.0));
                effects.extend(rig.confirm(sync_id));
            }
            _ => {}
        }
        assert!(rig.session.entries_in_memory() <= 512);
    }
    (delivered, fetches)
}

#[test]
fn backlog_is_read_in_hundreds() {
    for (head, asks) in [(500, true), (500, false), (5_000, true), (5_000, false)] {
        let (mut rig, effects) = behind(head, asks);
        let (delivered, fetches) = drain(&mut rig, effects, head);
        assert!(delivered.into_iter().eq(1..=head));
        assert!(fetches <= 2 + head / 256, "{fetches} fetches for {head}");
        assert_eq!(rig.session.entries_in_memory(), 0);
    }
}

#[test]
fn prefetched_entries_are_read_again_if_they_may_be_erased() {
    let revoke = Arc::new(Entry {
        kind: EntryKind::Revoke,
        ..Entry::clone(&entry(61))
    });
    let pushed = |entry| Event::Pushed {
        conversation: CHAT,
        entries: vec![entry],
        cursor: None,
    };
    for (now, event, expected) in [
        (0, pushed(entry(61)), false),
        (0, pushed(revoke), true),
        (
            0,
            Event::Head {
                conversation: CHAT,
                seq: Seq(61),
            },
            true,
        ),
        (Config::default().read_ahead_ms, Event::Timer, true),
    ] {
        let (mut rig, _) = behind(60, true);
        let batch = rig.fetched((1..=60).map(entry).collect(), 0, 60);
        rig.now = now;
        rig.event(event.clone());
        assert_eq!(drain(&mut rig, batch, 61).1 > 0, expected, "{event:?}");
    }
}

#[test]
fn gap_takes_one_fetch_and_keeps_the_order() {
    for asks in [true, false] {
        let (mut rig, _) = behind(1_000, asks);
        rig.push(1_001..=1_001, 0);
        let effects = rig.event(abridged("peer"));
        assert_eq!(
            drain(&mut rig, effects, 1_001),
            (vec![1, 500, 999, 1_000, 1_001], 0)
        );
    }
}

#[test]
fn cursor_passes_a_gap_only_when_its_notice_is_acknowledged() {
    let (mut rig, _) = behind(1_000, false);
    let effects = rig.event(abridged("me"));
    assert_eq!((effects.len(), written(&effects).len()), (4, 4));
    assert_eq!(
        rig.event(Event::Erased {
            conversation: CHAT,
            mid: Mid(1)
        }),
        []
    );
    assert!((2..=4).all(|sync_id| rig.confirm(sync_id).is_empty()));
    assert_eq!(rig.confirm(1), [moved(0, 1_000)]);
}

#[test]
fn gap_notice_is_sent_although_another_device_has_moved_the_cursor_past_it() {
    let (mut rig, _) = Rig::ready(Config::default(), &[]);
    rig.undelivered(&[(CHAT, 1_001, 1_002)]);
    // The notice predates the login, but its gap includes entry 1,000, which does not.
    let effects = rig.event(Event::Abridged {
        position: position(CHAT, 1_001, 1_002),
        after: Seq(745),
        entries: vec![notice("peer", 746), entry(1_001), entry(1_002)],
    });
    assert_eq!(drain(&mut rig, effects, 1_002).0, [746, 1_001, 1_002]);
}

#[test]
fn nothing_is_skipped_if_a_push_has_taken_the_place_of_the_notice() {
    let (mut rig, _) = behind(1_000, false);
    let mut effects = rig.push(1..=1, 0);
    effects.extend(rig.event(abridged("peer")));
    assert!(drain(&mut rig, effects, 1_000).0.into_iter().eq(1..=1_000));
}

#[test]
fn submission_within_a_gap_gets_its_echo() {
    for (seq, is_early) in [(1, true), (1, false), (7, true), (7, false)] {
        let (mut rig, _) = behind(1_000, true);
        let accepted = Event::Accepted {
            conversation: CHAT,
            entry: from("me", seq),
            cursor: None,
            repeated: false,
        };
        let mut events = [abridged("me"), accepted];
        events.rotate_left(usize::from(is_early));
        assert_eq!(
            written(&events.map(|event| rig.event(event)).concat()),
            [(seq, None)]
        );
    }
}
