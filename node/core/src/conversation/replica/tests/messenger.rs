//! Edits, reactions and moderation across data centres.

use proptest::test_runner::RngSeed;

use super::*;
use crate::conversation::{MAX_EDITS, RoomConfiguration, RoomMute, RoomSettings};

type Reactions = Vec<(AccountId, Bytes)>;

fn worded(number: u8, submission: Submission) -> Submission {
    Submission {
        body: Bytes::from(vec![number]),
        ..submission
    }
}

fn edit(number: u8, target: Mid) -> Submission {
    worded(number, submission(number, "a", "b", Operation::Edit(target)))
}

fn mute(number: u8, until_ms: i64) -> Submission {
    Submission {
        body: RoomMute { until_ms }.to_body(),
        ..submission(number, "a", "c", Operation::Room(RoomOperation::Mute))
    }
}

pub(super) fn configure(number: u8, closed: Option<bool>, history_hidden: Option<bool>) -> Submission {
    let change = RoomConfiguration {
        closed,
        history_hidden,
        ..RoomConfiguration::default()
    };
    Submission {
        body: change.to_body(),
        ..in_room(number, "a", RoomOperation::Configure)
    }
}

/// Returns two data centres that hold one message from `a`, and its `mid`.
fn pair() -> (Site, Site, Mid) {
    let mut east = Site::of_friends(1);
    let mid = east.submit(message(1));
    let west = east.numbered(2);
    (east, west, mid)
}

impl Site {
    /// Returns the latest edit of the only annotated message, and the reactions to it.
    fn annotated(&self) -> Option<(Option<Bytes>, Reactions)> {
        let row = self.annotations.values().next()?;
        let body = |seq: Seq| self.entries[seq.0 as usize - 1].0.body.clone();
        let reactions = row
            .reactions
            .iter()
            .map(|(by, one)| (by.clone(), one.body.clone()));
        Some((row.latest_edit().map(body), reactions.collect()))
    }

    /// Returns the room's settings, and when the mute of `c` ends.
    fn moderation(&self) -> (RoomSettings, i64) {
        let row = self.members.iter().rfind(|row| row.account == account("c"));
        (
            self.state.room.as_ref().unwrap().settings,
            row.unwrap().muted_until_ms,
        )
    }

    /// Merges another data centre's events as they cross the link.
    pub(super) fn receive(&mut self, from: &Self, batch: usize) {
        let decode = |event: &Submission| Submission::decode_replicated(&event.encode_replicated().unwrap());
        for events in from.events().chunks(batch) {
            self.commit(events.iter().map(|event| decode(event).unwrap()).collect());
        }
    }
}

#[test]
fn edit_that_is_concurrent_with_a_revoke_is_erased_everywhere() {
    let (mut east, mut west, mid) = pair();
    east.submit(submission(2, "a", "b", Operation::Revoke(mid)));
    west.submit(edit(3, mid));
    west.submit(submission(4, "b", "a", Operation::React(mid)));
    east.receive(&west, 9);
    west.receive(&east, 9);
    assert_eq!(east.kinds()[2..], [EntryKind::Tombstone; 2]);
    assert_eq!(west.kinds()[..2], [EntryKind::Tombstone; 2]);
    assert!(east.entries[2..].iter().all(|(entry, _)| entry.body.is_empty()));
    assert_eq!((east.annotated(), west.annotated()), (None, None));
}

#[test]
fn edit_sent_to_two_data_centers_counts_under_its_later_mid() {
    let (mut east, mut west, mid) = pair();
    east.submit(edit(2, mid));
    east.submit(edit(3, mid));
    west.submit(message(4));
    west.submit(Submission {
        key: MessageKey([9; 16]),
        ..edit(2, mid)
    });
    exchange(&mut east, &mut west);
    for site in [east, west] {
        assert_eq!(site.annotated(), Some((Some(Bytes::from(vec![2])), Vec::new())));
        let edits = site.kinds().into_iter().filter(|kind| *kind == EntryKind::Edit);
        assert_eq!(edits.count(), 1, "the replaced ones are erased");
    }
}

#[test]
fn replaced_edit_travels_erased_and_has_no_effect_without_its_successor() {
    let (mut east, mut west, mid) = pair();
    east.submit(edit(2, mid));
    west.receive(&east, 9);
    east.submit(edit(3, mid));
    east.submit(edit(4, mid));
    west.commit(east.events()[..3].to_vec());
    assert_eq!(west.kinds()[1..], [EntryKind::Edit, EntryKind::Tombstone]);
    assert_eq!(west.annotated(), Some((Some(Bytes::from(vec![2])), Vec::new())));
    west.receive(&east, 9);
    assert_eq!(west.annotated(), east.annotated());
}

#[test]
fn replicated_edit_is_merged_beyond_the_limit() {
    let (mut east, mut west, mid) = pair();
    east.commit((2..).take(MAX_EDITS).map(|number| edit(number, mid)).collect());
    west.submit(edit(200, mid));
    east.receive(&west, 9);
    assert_eq!(east.annotations[&Seq(1)].edits.len(), MAX_EDITS + 1);
}

#[test]
fn baseline_carries_settings_and_mutes() {
    let mut east = room();
    east.submit(mute(4, 77));
    let last = east.submit(configure(5, Some(true), Some(true)));
    let mut replica = Replica::clone(east.state.replica.as_ref().unwrap());
    replica.floor.raise(last);
    let parts = [
        replica.baseline(east.state.room.as_deref()).remove(0),
        replica.member_baseline(east.members.last().unwrap()).unwrap(),
    ];
    let parts = parts.into_iter().zip(1..);
    let parts =
        parts.map(|(part, key)| part.into_submission(ConversationId([7; 16]), true, MessageKey([key; 16])));
    let mut west = Site::default().numbered(2);
    west.commit(parts.collect());
    let settings = RoomSettings {
        closed: true,
        history_hidden: true,
        ..RoomSettings::default()
    };
    assert_eq!(west.moderation(), (settings, 77));
}

#[test]
fn mute_of_a_deleted_account_is_dropped() {
    let mut east = room();
    east.submit(mute(4, 77));
    let event = east.events().pop().unwrap();
    assert_eq!(event.event().unwrap().1.writes, [Write::Muted(account("c"), 77)]);
    let left = event.without_account(&account("c"), SentMessages::Kept);
    assert_eq!(left.event().unwrap().1.writes, []);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn annotations_and_moderation_converge_in_any_order(
        steps in prop::collection::vec((0..3_usize, 0..40_u8, any::<bool>(), 1..5_usize), 1..30),
    ) {
        let mut first = room();
        let mid = first.submit(in_room(4, "b", RoomOperation::Message));
        let mut sites = [1, 2, 3].map(|number| first.numbered(number));
        for ((site, choice, flag, batch), number) in steps.into_iter().zip(5..) {
            let operation = match choice {
                0 => in_room(number, "a", RoomOperation::Revoke(mid)),
                1..8 => worded(number, in_room(number, "b", RoomOperation::Edit(mid))),
                8..18 => worded(number, in_room(number, if flag { "b" } else { "c" }, RoomOperation::React(mid))),
                18..22 => mute(number, if flag { i64::MAX - i64::from(number) } else { 0 }),
                22..25 => configure(number, Some(flag), None),
                25..28 => configure(number, None, Some(flag)),
                28..30 => in_room(number, "c", if flag { RoomOperation::Join } else { RoomOperation::Leave }),
                _ => {
                    let from = sites[(site + 1 + usize::from(flag)) % 3].clone();
                    sites[site].receive(&from, batch);
                    continue;
                }
            };
            sites[site].commit(vec![operation]);
        }
        let before = sites.clone();
        for (place, site) in sites.iter_mut().enumerate() {
            site.receive(&before[(place + 1) % 3], 1);
            site.receive(&before[(place + 2) % 3], 99);
        }
        let view = |site: &Site| {
            let edits = site.kinds().into_iter().filter(|kind| *kind == EntryKind::RoomEdit);
            (site.annotated(), site.moderation(), edits.count())
        };
        prop_assert_eq!(view(&sites[0]), view(&sites[1]));
        prop_assert_eq!(view(&sites[0]), view(&sites[2]));
    }
}
