//! A backlog in many conversations.

use super::*;

const CONVERSATIONS: u8 = 200;

/// Logs in with one entry in each conversation. Completes all open fetches together, and acknowledges when
/// none is open. Returns the number of such rounds and of fetches.
fn drain(asks: bool) -> (usize, usize) {
    let ids = (0..CONVERSATIONS).map(|number| ConversationId([number; 16]));
    let positions: Vec<_> = ids.map(|id| (id, 0, 1)).collect();
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    if asks {
        rig.event(Event::OfflineRequested);
    }
    let mut effects = rig.undelivered(&positions);
    effects.extend(rig.at(Config::default().offline_wait_ms));
    let mut rounds = 0;
    let mut fetches = 0;
    let mut delivered = Vec::new();
    let mut unconfirmed = Vec::new();
    while !effects.is_empty() || !unconfirmed.is_empty() {
        let before = fetches;
        for effect in std::mem::take(&mut effects) {
            match effect {
                Effect::FetchEntries { conversation, .. } => {
                    fetches += 1;
                    effects.extend(rig.event(Event::Fetched {
                        position: position(conversation, 0, 1),
                        entries: vec![entry(1)],
                        skip: None,
                    }));
                }
                Effect::SendEntry {
                    sync_id,
                    conversation,
                    ..
                } => {
                    delivered.push(conversation);
                    unconfirmed.extend(sync_id);
                }
                Effect::SendOffline { sync_id, entries } => {
                    delivered.extend(entries.iter().map(|(conversation, _)| *conversation));
                    unconfirmed.push(sync_id);
                }
                _ => {}
            }
        }
        rounds += usize::from(fetches > before);
        if effects.is_empty() {
            for sync_id in unconfirmed.drain(..) {
                effects.extend(rig.confirm(sync_id));
            }
        }
    }
    delivered.sort_unstable();
    assert!(delivered.iter().eq(positions.iter().map(|(id, ..)| id)));
    (rounds, fetches)
}

#[test]
fn conversations_of_several_offline_batches_are_fetched_together() {
    assert_eq!(drain(true), (5, 200));
}

#[test]
fn pushed_backlog_reads_each_conversation_once() {
    let (rounds, fetches) = drain(false);
    assert!(
        rounds <= 20 && fetches == 200,
        "{rounds} rounds, {fetches} fetches"
    );
}

#[test]
fn backlog_of_a_new_class_is_read_early_and_sent_once_the_class_is_recorded() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    assert_eq!(
        rig.event(Event::FoundEarly(vec![position(CHAT, 0, 2)])),
        [fetch(0, 2)]
    );
    assert_eq!(rig.fetched(vec![entry(1), entry(2)], 0, 2), []);
    let effects = rig.undelivered(&[(CHAT, 0, 2)]);
    assert!(matches!(&effects[..], [Effect::SendOffline { entries, .. }] if entries.len() == 2));
}

#[test]
fn push_that_overtakes_the_first_search_is_an_offline_message_if_it_precedes_the_login() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    rig.push(1..=2, 0);
    assert_eq!(written(&rig.fetched(vec![entry(1), entry(2)], 0, 2)), []);
    let effects = rig.undelivered(&[(CHAT, 0, 2)]);
    let [Effect::SendOffline { entries, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(entries.len(), 2);

    let live = LOGIN_NS.cast_unsigned() + 1;
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.push(live..=live, live - 1);
    let effects = rig.fetched(vec![entry(live)], live - 1, live);
    assert_eq!(written(&effects), [(live, Some(1))]);
}
