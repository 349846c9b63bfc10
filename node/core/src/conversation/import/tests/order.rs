//! The order of rows and runs changes neither history nor relations.

use super::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn without_file(mut change: Change) -> Change {
    if let Change::Message { lacks_file, .. } = &mut change {
        *lacks_file = true;
    }
    change
}

fn any_relation() -> impl Strategy<Value = Change> {
    use WantedRelation::{Blocked, Friends, Requested};
    let roles = [
        Role::Member,
        Role::Manager,
        Role::Applicant,
        Role::Banned,
        Role::Blocked,
        Role::None,
    ];
    let mut all = Vec::from(roles.map(|role| member("me", role)));
    for (one, other) in [("me", "peer"), ("peer", "me")] {
        all.extend(
            [Friends, Requested, Blocked, WantedRelation::None].map(|wanted| Change::Relation {
                account: account(one),
                peer: account(other),
                wanted,
                since_ns: 1,
            }),
        );
    }
    prop::sample::select(all)
}

fn shuffled(count: u8) -> impl Strategy<Value = Vec<u8>> {
    Just(Vec::from_iter(1..=count)).prop_shuffle()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn messages_rise_in_time_in_any_order_of_rows_and_runs(
        ids in shuffled(24), run_rows in 1..=24_usize, chat in any::<u32>(), is_limited in any::<bool>(),
    ) {
        let mut it = Conversation::default();
        it.rules.direct.entries_max = is_limited.then_some(100);
        let counts = |entry: &&Entry| is_limited || entry.kind.is_message();
        for (run, ids) in ids.chunks(run_rows).enumerate() {
            let floor = it.log.iter().filter(counts).map(|entry| entry.timestamp_ns).max();
            let changes = Vec::from_iter(ids.iter().map(|id| message(*id, "me", (*id).into())));
            for (id, verdict) in ids.iter().zip(it.import(&changes)) {
                let expected = if Some(i64::from(*id) * SECOND) > floor {
Created
} else if is_limited {
Refused(Obstacle::LateForRetention)
} else { Refused(Obstacle::Late) };
                prop_assert_eq!(verdict, expected);
            }
            let kind = [EntryKind::Message, EntryKind::FriendRequest][(chat >> run) as usize % 2];
            it.append(kind, it.found.state.last_timestamp_ns + 2 * SECOND + SECOND / 100);
        }
        prop_assert!(it.log.iter().filter(counts).is_sorted_by_key(|entry| entry.timestamp_ns));
    }

    #[test]
    fn corrected_message_takes_its_place(ids in shuffled(12), broken in 1..=12_u8) {
        let mut it = Conversation::default();
        let changes = Vec::from_iter(ids.iter().map(|id| message(*id, "me", (*id).into())));
        let mut first = changes.clone();
        let place = usize::from(broken) - 1;
        first[place] = without_file(first[place].clone());
        it.import(&first);
        it.import(&changes);
        prop_assert!(it.log.iter().map(|entry| entry.key).eq((1..=12).map(key)));
    }

    #[test]
    fn row_order_changes_no_relation_and_no_verdict(
        runs in prop::collection::vec((prop::collection::vec(any_relation(), 5), shuffled(5)), 1..4),
        in_room in any::<bool>(),
    ) {
        let mut one = Conversation::default();
        let mut other = Conversation::default();
        if in_room {
            one.import(&[room("a")]);
            other.import(&[room("a")]);
        }
        for (mut rows, order) in runs {
            rows.retain(|row| row.member().is_some() == in_room);
            let order = order.into_iter().map(|place| usize::from(place) - 1);
            let order = Vec::from_iter(order.filter(|place| *place < rows.len()));
            let verdicts = one.import(&rows);
            let permuted = other.import(&Vec::from_iter(order.iter().map(|place| rows[*place].clone())));
            prop_assert_eq!(permuted, Vec::from_iter(order.iter().map(|place| verdicts[*place])));
            prop_assert_eq!((&one.found.state, &one.found.members), (&other.found.state, &other.found.members));
            let repeated = one.import(&rows);
            prop_assert!(!repeated.contains(&Created) && !repeated.contains(&Updated));
        }
    }
}

#[test]
fn late_message_is_appended_only_on_request_and_where_order_protects_nothing() {
    let mut it = Conversation::default();
    it.import(&[room("a"), message(9, "me", 9)]);
    it.rules.late = Late::Append;
    assert_eq!(it.import(&[message(1, "me", 1)]), [Created]);
    let late = [message(2, "me", 2), message(4, "me", 4)];
    let stored = std::sync::Arc::make_mut(it.found.state.room.as_mut().unwrap());
    stored.settings.history_hidden = true;
    assert_eq!(it.import(&late), [Refused(Obstacle::LateForHiddenHistory); 2]);
    it.rules.room.expired_before_ns = Some(3 * SECOND);
    assert_eq!(it.import(&late), [Expired, Refused(Obstacle::LateForRetention)]);
    it.rules.late = Late::Skip;
    assert_eq!(it.import(&late), [Expired, Verdict::LeftOut]);
}

#[test]
fn absent_message_is_expired_only_if_retention_explains_it() {
    let mut it = Conversation::default();
    let all = [message(1, "me", 1), message(5, "me", 5), message(9, "me", 9)];
    it.import(&[all[0].clone(), all[2].clone()]);
    it.found.known.remove(&key(1));
    it.found.trimmed = Seq(1);
    it.found.oldest_ns = Some(9 * SECOND);
    it.rules.direct.expired_before_ns = Some(3 * SECOND);
    assert_eq!(
        it.import(&all),
        [Expired, Refused(Obstacle::LateForRetention), Unchanged]
    );
    it.rules.direct.entries_max = Some(1);
    assert_eq!(it.import(&all), [Expired, Expired, Unchanged]);
}

#[test]
fn second_record_with_the_same_id_and_other_values_is_refused() {
    let mut it = Conversation::default();
    let duplicate = Refused(Obstacle::Duplicate);
    assert_eq!(
        it.import(&[room("a"), room("a"), room("b")]),
        [Created, Unchanged, duplicate]
    );
    let changes = [
        message(1, "me", 1),
        message(1, "me", 1),
        message(1, "peer", 1),
        message(2, "me", 2),
    ];
    assert_eq!(
        it.import(&changes),
        [Created, Unchanged, duplicate, Refused(Obstacle::Waiting)]
    );
}
