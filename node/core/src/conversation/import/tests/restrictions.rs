//! Mutes and hidden ranges of members.

use super::*;

fn restricted(name: &str, muted_until_ms: i64, hidden: &[(u8, u8)]) -> Change {
    Change::Member {
        account: account(name),
        role: Role::Member,
        restrictions: Restrictions {
            muted_until_ms,
            is_mute_locked: false,
            hidden: Vec::from_iter(hidden.iter().map(|&(first, last)| (Some(key(first)), key(last)))),
        },
    }
}

fn room_with_messages() -> Conversation {
    let mut it = Conversation::default();
    it.import(&[room("topic")]);
    it.import(&[1, 2, 3, 4].map(|id: u8| message(id, "founder", id.into())));
    it
}

#[test]
fn member_reads_exactly_the_messages_outside_its_hidden_ranges() {
    let ranges = Vec::from_iter((1..=4_u8).flat_map(|first| (first..=4).map(move |last| (first, last))));
    for hidden in ranges
        .iter()
        .flat_map(|one| ranges.iter().map(move |other| [*one, *other]))
    {
        let mut it = room_with_messages();
        let records = ["me", "founder"].map(|name| restricted(name, 0, &hidden));
        assert_eq!(it.import(&records), [Created, Updated]);
        assert_eq!(it.import(&records), [Unchanged; 2]);
        for id in 1..=5_u8 {
            let is_hidden = hidden.iter().any(|&(first, last)| (first..=last).contains(&id));
            for name in ["me", "founder"] {
                let windows = &it.found.members[&account(name)].windows;
                assert_eq!(windows.contains(Seq(id.into())), !is_hidden, "{hidden:?} {id}");
            }
        }
    }
}

#[test]
fn member_with_an_unknown_or_reversed_range_does_not_join() {
    let mut it = room_with_messages();
    for range in [(1, 9), (3, 2)] {
        assert_eq!(
            it.import(&[restricted("me", 0, &[range])]),
            [Refused(Obstacle::NoBound)]
        );
        assert!(!it.found.members.contains_key(&account("me")));
    }
}

#[test]
fn repeat_does_not_renew_a_mute_that_was_lifted_here() {
    let mut it = room_with_messages();
    for (until_ms, verdict, stored_ms) in [(50, Created, 50), (50, Unchanged, 0), (60, Updated, 60)] {
        assert_eq!(it.import(&[restricted("me", until_ms, &[])]), [verdict]);
        let row = it.found.members.get_mut(&account("me")).unwrap();
        assert_eq!(std::mem::take(&mut row.muted_until_ms), stored_ms);
    }
    assert_eq!(it.import(&[member("me", Role::Manager)]), [Updated]);
    assert_eq!(it.import(&[restricted("me", 60, &[])]), [Updated]);
    assert_eq!(
        it.found.members[&account("me")].muted_until_ms,
        0,
        "also after a change of role"
    );
}
