//! Clients that close their connection when a frame exceeds their size limit.

use super::*;

/// Returns an entry that exceeds the frame limit of some clients.
fn large(sender: &str, seq: u64) -> Arc<Entry> {
    let small = from(sender, seq);
    Arc::new(Entry {
        body: Bytes::from(vec![0; 8 << 10]),
        ..Entry::clone(&small)
    })
}

fn pushed(entries: Vec<Arc<Entry>>) -> Event {
    Event::Pushed {
        conversation: CHAT,
        entries,
        cursor: Some(Seq(0)),
    }
}

fn said(entry: Arc<Entry>) -> Event {
    Event::Accepted {
        conversation: CHAT,
        entry,
        cursor: Some(Seq(0)),
        repeated: false,
    }
}

/// Applies the events and closes the session for a large frame. Returns the resulting cursor.
fn ends_at(events: Vec<Event>) -> Option<u64> {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    for event in events {
        assert_eq!(written(&rig.event(event)).len(), 1, "it is sent");
    }
    assert_eq!(rig.event(Event::TooLarge), []);
    rig.session.unsaved().next().map(|(_, _, to)| to.0)
}

#[test]
fn the_first_large_message_counts_as_confirmed_and_no_other() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let entries = vec![entry(1), large("peer", 2), large("peer", 3), entry(4)];
    assert_eq!(written(&rig.event(pushed(entries))).len(), 4);
    assert_eq!(rig.confirm(1), [moved(0, 1)]);
    assert_eq!(rig.event(Event::TooLarge), []);
    let unsaved: Vec<_> = rig.session.unsaved().collect();
    assert_eq!(unsaved, [(CHAT, Seq(0), Seq(2))]);
}

#[test]
fn nothing_is_skipped_if_no_large_frame_was_sent() {
    assert_eq!(ends_at(vec![pushed(vec![entry(1)])]), None);
    assert_eq!(ends_at(vec![said(from("me", 1))]), None);
}

#[test]
fn large_echo_is_skipped_with_earlier_echoes() {
    assert_eq!(
        ends_at(vec![
            said(from("me", 1)),
            said(large("me", 2)),
            said(from("me", 3))
        ]),
        Some(2)
    );
}

#[test]
fn earlier_of_a_large_message_and_a_large_echo_is_skipped() {
    let message_first = vec![pushed(vec![large("peer", 1)]), said(large("me", 2))];
    assert_eq!(ends_at(message_first), Some(1));
    let echo_first = vec![said(large("me", 1)), pushed(vec![large("peer", 2)])];
    assert_eq!(ends_at(echo_first), Some(1));
}
