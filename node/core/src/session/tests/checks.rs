//! Periodic checks, and repairs from the journal.

use super::*;
use crate::placement;

const SEARCH: Effect = Effect::FetchUndelivered { all: false };

/// Advances to the next check. Returns whether it searched.
fn check(rig: &mut Rig) -> bool {
    let searched = rig.at(rig.now + Config::default().check_ms).contains(&SEARCH);
    if searched {
        rig.undelivered(&[]);
    }
    searched
}

fn idle() -> Rig {
    Rig::ready(Config::default(), &[(CHAT, 1, 1)]).0
}

fn head(seq: u64) -> Event {
    Event::Head {
        conversation: CHAT,
        seq: Seq(seq),
    }
}

fn slots(conversations: &[ConversationId]) -> Arc<Slots> {
    Arc::new(conversations.iter().map(|id| placement::slot(&id.0)).collect())
}

#[test]
fn session_searches_daily() {
    let mut rig = idle();
    assert_eq!(rig.event(Event::Registered), []);
    let searched: Vec<u32> = (1..=3_000).filter(|_| check(&mut rig)).collect();
    assert_eq!(searched, [1_440, 2_880]);
}

#[test]
fn head_causes_a_read_only_if_its_entry_is_unknown() {
    let mut rig = idle();
    rig.push(2..=2, 1);
    assert_eq!(rig.event(head(2)), []);
    assert_eq!(rig.event(head(3)), [fetch(2, FIRST - 1)]);
    assert!(rig.session.is_repairing(&CHAT));
    assert_eq!(rig.event(head(4)), []);
    let effects = rig.fetched(vec![entry(3)], 1, 3);
    assert_eq!(
        effects.last(),
        Some(&fetch(3, FIRST - 2)),
        "that read began too early"
    );
    let effects = rig.fetched(vec![entry(4)], 1, 4);
    assert_eq!((effects.len(), written(&effects)[0].0), (1, 4));
}

#[test]
fn head_of_a_deleted_entry_is_not_read_forever() {
    let mut rig = idle();
    assert_eq!(rig.event(head(2)), [fetch(1, FIRST)]);
    rig.fetched(Vec::new(), 1, 1);
    assert_eq!(rig.at(rig.now + 500), [fetch(1, FIRST)]);
    rig.fetched(Vec::new(), 1, 1);
    assert_eq!(rig.at(rig.now + 600_000), []);
}

#[test]
fn check_resumes_delivery_to_a_silent_client_without_a_search() {
    let mut rig = idle();
    rig.push(2..=2, 1);
    for _ in 0..4 {
        rig.at(rig.now + Config::default().confirm_timeout_ms);
    }
    assert_eq!(rig.at(Config::default().check_ms), [fetch(1, 1)]);
}

#[test]
fn failed_search_keeps_its_slots() {
    let mut rig = idle();
    let unchecked = |seq| Event::UncheckedHead {
        conversation: CHAT,
        seq: Seq(seq),
    };
    assert_eq!(rig.event(unchecked(1)), []);
    assert_eq!(rig.event(unchecked(2)), [SEARCH]);
    assert_eq!(rig.session.search_scope(), Some(slots(&[CHAT])));
    assert_eq!(rig.event(Event::Search(slots(&[OTHER]))), []);
    rig.event(Event::UndeliveredFailed);
    assert!(check(&mut rig));
    assert_eq!(rig.session.search_scope(), Some(slots(&[CHAT, OTHER])));
    assert_eq!(rig.event(Event::OfflineRequested), [SEARCH]);
    assert_eq!(rig.session.search_scope(), None);
}

#[test]
fn late_answer_does_not_count_for_a_search_wanted_since() {
    let mut rig = idle();
    assert_eq!(rig.event(Event::Search(slots(&[CHAT]))), [SEARCH]);
    assert_eq!(rig.event(Event::Search(slots(&[CHAT]))), []);
    assert_eq!(rig.at(rig.now + Config::default().answer_timeout_ms), [SEARCH]);
    assert_eq!(rig.undelivered(&[]), [SEARCH]);
}
