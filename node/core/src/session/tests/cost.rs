//! The memory and the reads that large entries cost a session.

use super::*;

/// It fills the window by itself.
const LARGE_BYTES: usize = 1 << 20;

#[test]
fn large_entries_behind_a_full_window_are_fetched_later_instead_of_held() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let effects = rig.event(Event::Pushed {
        conversation: CHAT,
        entries: (1..=3).map(|seq| sized(seq, LARGE_BYTES)).collect(),
        cursor: Some(Seq(0)),
    });
    assert_eq!(written(&effects).len(), 1);
    assert_eq!(rig.session.entries_in_memory(), 1);
    assert!(rig.confirm(1).contains(&fetch(1, FIRST + 1)));
}

#[test]
fn one_conversation_is_fetched_at_a_time_after_a_large_entry() {
    let others = [OTHER, ConversationId([3; 16])];
    let (mut rig, _) = Rig::ready(
        Config::default(),
        &[(CHAT, 0, 1), (others[0], 0, 1), (others[1], 0, 1)],
    );
    assert_eq!(written(&rig.fetched(vec![sized(1, LARGE_BYTES)], 0, 1)).len(), 1);
    for conversation in others {
        let effects = rig.event(Event::Fetched {
            position: position(conversation, 0, 1),
            entries: vec![sized(1, LARGE_BYTES)],
            skip: None,
        });
        assert_eq!(written(&effects), []);
    }
    let mut effects = rig.confirm(1);
    effects.retain(|effect| matches!(effect, Effect::FetchEntries { .. }));
    assert_eq!(effects.len(), 1, "{effects:?}");
}

#[test]
fn echoes_that_wait_for_a_confirmation_count_as_retained() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    rig.event(Event::Pushed {
        conversation: CHAT,
        entries: vec![sized(1, LARGE_BYTES), entry(2)],
        cursor: Some(Seq(0)),
    });
    let own = Entry {
        sender: account("me"),
        ..Entry::clone(&sized(3, LARGE_BYTES))
    };
    rig.event(Event::Accepted {
        conversation: CHAT,
        entry: Arc::new(own),
        cursor: Some(Seq(0)),
        repeated: false,
    });
    assert_eq!(rig.session.retained_bytes(), 2 * LARGE_BYTES);
}
