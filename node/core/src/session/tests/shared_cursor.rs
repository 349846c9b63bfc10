//! Another device moves the shared cursor in a conversation that the session does not know yet.

use super::*;

/// Answers the session's fetches, and returns the entries that it sends and the number that it reads.
fn deliver(first: Event, position: Position) -> (Vec<u64>, usize) {
    let config = Config::default();
    let (mut rig, _) = Rig::ready(config, &[]);
    let mut effects = rig.event(first);
    let mut sent = Vec::new();
    let mut read = 0;
    while !effects.is_empty() {
        sent.extend(written(&effects).into_iter().map(|(seq, _)| seq));
        for effect in std::mem::take(&mut effects) {
            if let Effect::FetchEntries { after, limit, .. } = effect {
                let seqs = after.unwrap_or(position.cursor).0 + 1..=position.head.0;
                let entries: Vec<_> = seqs.take(limit as usize).map(entry).collect();
                read += entries.len();
                effects.extend(rig.event(Event::Fetched {
                    position,
                    entries,
                    skip: None,
                }));
                effects.extend(rig.at(rig.now + config.retry_ms));
            }
        }
    }
    (sent, read)
}

/// The ways in which a session learns of a conversation.
fn announcements(position: Position) -> [Event; 3] {
    [
        Event::Pushed {
            conversation: CHAT,
            entries: vec![entry(position.head.0)],
            cursor: Some(position.cursor),
        },
        Event::Head {
            conversation: CHAT,
            seq: position.head,
        },
        Event::Undelivered {
            positions: vec![position],
            complete: true,
        },
    ]
}

#[test]
fn entries_since_the_login_are_sent_and_earlier_ones_are_not() {
    for cursor in [1_001, 1_002] {
        let position = position(CHAT, cursor, 1_002);
        for event in announcements(position) {
            let (sent, read) = deliver(event.clone(), position);
            assert_eq!(sent, [1_000, 1_001, 1_002], "{event:?}");
            assert!(read <= 258, "{read} entries after {event:?}");
        }
    }
}

#[test]
fn new_member_reads_nothing_from_before_it_joined() {
    let position = Position {
        floor: Seq(1_001),
        ..position(CHAT, 1_001, 1_002)
    };
    for event in announcements(position) {
        assert_eq!(deliver(event, position), (vec![1_002], 1));
    }
}
