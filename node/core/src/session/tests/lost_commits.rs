//! The database loses entries 4 to 6 and assigns their numbers again.

use super::*;

fn reassigned(sender: &str, seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        timestamp_ns: 100 + seq as i64,
        ..Entry::clone(&from(sender, seq))
    })
}

fn pushed(entry: Arc<Entry>) -> Event {
    Event::Pushed {
        conversation: CHAT,
        entries: vec![entry],
        cursor: Some(Seq(3)),
    }
}

const FROM_CURSOR: Effect = Effect::FetchEntries {
    conversation: CHAT,
    after: None,
    limit: FIRST,
};

/// A session that has been sent entries 4 to 6, with sync IDs 1 to 3.
fn before_failover() -> Rig {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 3, 3)]);
    assert_eq!(written(&rig.push(4..=6, 3)).len(), 3);
    rig
}

#[test]
fn entry_with_a_reused_number_is_delivered() {
    let mut rig = before_failover();
    assert_eq!(rig.push(4..=4, 3), [], "a true duplicate");
    assert_eq!(
        rig.event(pushed(reassigned("peer", 4))),
        [Effect::ReportLoss(CHAT), FROM_CURSOR]
    );
    let effects = rig.fetched(vec![reassigned("peer", 4)], 3, 4);
    assert_eq!(written(&effects), [(4, Some(4))]);
    assert_eq!(rig.confirm(1), [], "confirms the lost entry, not the new one");
    assert_eq!(rig.confirm(4), [moved(3, 4)]);
}

#[test]
fn late_copy_of_a_replicated_event_reports_no_loss() {
    let event = Entry {
        mid: Some(crate::id::Mid::FIRST_EVENT),
        ..Entry::clone(&reassigned("peer", 4))
    };
    assert_eq!(before_failover().event(pushed(Arc::new(event))), [FROM_CURSOR]);
}

#[test]
fn sender_gets_the_echo_of_a_reused_number() {
    let mut rig = before_failover();
    let accepted = Event::Accepted {
        conversation: CHAT,
        entry: reassigned("me", 4),
        cursor: Some(Seq(3)),
        repeated: false,
    };
    assert_eq!(rig.event(accepted), [Effect::ReportLoss(CHAT), FROM_CURSOR]);
    let effects = rig.fetched(vec![reassigned("me", 4)], 3, 4);
    assert_eq!(written(&effects), [(4, None)]);
}

#[test]
fn cursor_saved_after_the_failover_hides_no_new_entry() {
    let mut rig = before_failover();
    rig.event(pushed(reassigned("peer", 4)));
    assert_eq!(written(&rig.fetched(Vec::new(), 6, 4)), [(4, Some(4))]);
}

#[test]
fn session_that_began_after_the_lost_entries_asks_the_database() {
    for (cursor, delivered) in [(3, vec![(4, Some(1))]), (6, Vec::new())] {
        let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 6, 6)]);
        assert_eq!(rig.event(pushed(reassigned("peer", 4))), [FROM_CURSOR]);
        assert_eq!(
            rig.event(pushed(reassigned("peer", 5))),
            [],
            "its cursor may be stale"
        );
        let effects = rig.fetched(Vec::new(), cursor, 6);
        assert_eq!(
            written(&effects).into_iter().take(1).collect::<Vec<_>>(),
            delivered
        );
    }
}

#[test]
fn reported_loss_discards_unsaved_confirmations() {
    let mut rig = before_failover();
    assert_eq!(rig.confirm(1), [moved(3, 4)]);
    let effects = rig.event(Event::CommitsLost(CHAT));
    assert!(matches!(effects[..], [Effect::FetchEntries { after: None, .. }]));
    assert_eq!(
        (rig.session.unsaved().count(), rig.session.entries_in_memory()),
        (0, 0)
    );
}

#[test]
fn rewind_discards_all_positions_and_searches_for_the_cursors() {
    let mut rig = before_failover();
    assert_eq!(rig.event(Event::Rewound { check_after_ms: 0 }), []);
    assert_eq!(rig.confirm(1), [], "confirms a lost entry");
    assert_eq!(rig.event(Event::Timer), [Effect::FetchUndelivered { all: true }]);
    assert_eq!(rig.undelivered(&[(CHAT, 3, 4)]), [fetch(3, FIRST)]);
    let effects = rig.fetched(vec![reassigned("peer", 4)], 3, 4);
    assert_eq!(written(&effects), [(4, Some(4))]);
}
