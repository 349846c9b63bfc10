//! Edits and reactions reach only the sessions that have opted in.

use super::*;

fn edit(sender: &str, seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        kind: EntryKind::Edit,
        ..Entry::clone(&from(sender, seq))
    })
}

fn pushed(entry: Arc<Entry>) -> Event {
    Event::Pushed {
        conversation: CHAT,
        entries: vec![entry],
        cursor: Some(Seq(0)),
    }
}

fn ready(extensions: bool) -> Rig {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    rig.session = rig.session.with_extensions(extensions);
    rig
}

#[test]
fn live_and_fetched_edits_are_skipped_without_opt_in() {
    let mut plain = ready(false);
    assert_eq!(plain.event(pushed(edit("peer", 1))), []);
    let unsaved: Vec<_> = plain.session.unsaved().collect();
    assert_eq!(unsaved, [(CHAT, Seq(0), Seq(1))]);
    assert_eq!(plain.push(3..=3, 0), [fetch(1, FIRST)]);
    assert_eq!(
        written(&plain.fetched(vec![edit("peer", 2)], 0, 3)),
        [(3, Some(1))]
    );
    assert_eq!(plain.confirm(1), [moved(0, 3)]);

    let mut extended = ready(true);
    assert_eq!(written(&extended.event(pushed(edit("peer", 1)))), [(1, Some(1))]);
}

#[test]
fn offline_batch_has_edits_only_with_opt_in() {
    for (extensions, expected) in [(false, vec![2]), (true, vec![1, 2, 3])] {
        let mut rig = Rig::new(Config::default());
        rig.session = rig.session.with_extensions(extensions);
        rig.event(Event::Registered);
        rig.event(Event::OfflineRequested);
        rig.undelivered(&[(CHAT, 0, 3)]);
        let effects = rig.fetched(vec![edit("peer", 1), entry(2), edit("me", 3)], 0, 3);
        let Some(Effect::SendOffline { sync_id, entries }) = effects.last() else {
            panic!("{effects:?}");
        };
        let places: Vec<u64> = entries.iter().map(|(_, entry)| entry.seq.0).collect();
        assert_eq!(places, expected);
        rig.confirm(*sync_id);
        assert_eq!(
            rig.session.unsaved().collect::<Vec<_>>(),
            [(CHAT, Seq(0), Seq(3))]
        );
    }
}

#[test]
fn own_edit_is_echoed_without_opt_in() {
    let accepted = |seq| Event::Accepted {
        conversation: CHAT,
        entry: edit("me", seq),
        cursor: Some(Seq(0)),
        repeated: false,
    };
    let mut rig = ready(false);
    assert_eq!(written(&rig.event(accepted(1))), [(1, None)]);
    // A push can overtake the home's response.
    assert_eq!(rig.event(pushed(edit("me", 2))), []);
    assert_eq!(written(&rig.event(accepted(2))), [(2, None)]);
}
