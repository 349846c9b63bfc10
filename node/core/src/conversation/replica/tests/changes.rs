//! No acknowledged change is lost, unless a later one replaces it.
//!
//! Three data centres take random requests and exchange events at random. A model applies the acknowledged
//! requests in the order of time, each to the values that it sets, and all data centres must end with the
//! model's values.

use std::collections::BTreeSet;

use proptest::test_runner::RngSeed;

use super::messenger::configure;
use super::*;
use crate::conversation::{Rank, Relation, Room, RoomMute, RoomSettings, next_key_epoch};

/// A data centre, the number of a request, and two choices within it.
type Step = (usize, u8, usize, bool);

const MEMBERS: [&str; 3] = ["b", "c", "d"];

fn steps() -> impl Strategy<Value = Vec<Step>> {
    prop::collection::vec((0..3_usize, 0..14_u8, 0..3_usize, any::<bool>()), 1..24)
}

/// Runs the steps, and calls `acknowledged` with the data centre as it was before each accepted request.
/// `request` returns `None` for an exchange.
fn run(
    first: &Site,
    steps: Vec<Step>,
    request: impl Fn(u8, &Site, Step) -> Option<Submission>,
    mut acknowledged: impl FnMut(&Site, &Submission),
) -> [Site; 3] {
    let mut sites = [1, 2, 3].map(|number| first.numbered(number));
    for (step, number) in steps.into_iter().zip(10_u8..) {
        let (place, _, _, flag) = step;
        sites[place].clock_ns = i64::from(number) * 1_000_000_000;
        let before = sites[place].clone();
        let other = (place + 1 + usize::from(flag)) % 3;
        let Some(submission) = request(number, &before, step) else {
            sites[place].receive(&sites[other].clone(), 3);
            continue;
        };
        if let [Verdict::Store { refusal: None, .. }] = sites[place].commit(vec![submission.clone()])[..] {
            acknowledged(&before, &submission);
        }
    }
    let before = sites.clone();
    for (place, site) in sites.iter_mut().enumerate() {
        site.receive(&before[(place + 1) % 3], 1);
        site.receive(&before[(place + 2) % 3], 99);
    }
    sites
}

impl Site {
    fn room(&self) -> &Room {
        self.state.room.as_ref().unwrap()
    }

    fn row(&self, name: &str) -> &RoomMember {
        self.members
            .iter()
            .rfind(|row| row.account == account(name))
            .unwrap()
    }
}

fn modify(number: u8, site: &Site, change: &RoomChange) -> Submission {
    Submission {
        body: change.to_body(),
        ..in_room(number, site.room().founder.as_str(), RoomOperation::Modify)
    }
}

/// Returns a room of `a` with the [`MEMBERS`], of which `b` is a manager.
fn managed_room() -> Site {
    let mut site = room();
    site.submit(in_room(4, "d", RoomOperation::Join));
    let change = RoomChange {
        managers: Some(vec![account("b")]),
        ..RoomChange::default()
    };
    site.submit(modify(5, &site, &change));
    site
}

fn friendship_request(number: u8, _: &Site, (_, choice, _, flag): Step) -> Option<Submission> {
    let (sender, peer) = if flag { ("a", "b") } else { ("b", "a") };
    let operations = [
        Operation::AddFriend,
        Operation::RemoveFriend,
        Operation::BlockAccount,
    ];
    let operation = operations.get(usize::from(choice / 4))?;
    Some(submission(number, sender, peer, *operation))
}

fn attribute_request(number: u8, site: &Site, (_, choice, value, flag): Step) -> Option<Submission> {
    let mut change = RoomChange::default();
    let text = value.to_string();
    let profile = &mut change.profile;
    match choice {
        0 => profile.topic = Some(text),
        1 => profile.cover = Some(text),
        2 => profile.label = Some(text),
        3 => profile.kind = Some(flag.into()),
        4 => profile.extend = Some([(text, String::new())].into()),
        5 => profile.extra = Some([(text, Bytes::new())].into()),
        6 => {
            profile.topic = Some(text);
            profile.kind = Some(2);
        }
        7..9 => return Some(configure(number, Some(flag), None)),
        9..11 => return Some(configure(number, None, Some(flag))),
        _ => return None,
    }
    Some(modify(number, site, &change))
}

fn member_request(number: u8, _: &Site, (_, choice, who, flag): Step) -> Option<Submission> {
    use RoomOperation::{Ban, Block, Join, Kick, Leave, Mute, Pull};
    let member = MEMBERS[who % 2];
    let operation = *[
        Join, Join, Leave, Block, Block, Pull, Pull, Kick, Ban, Ban, Mute, Mute,
    ]
    .get(usize::from(choice))?;
    let sender = if matches!(operation, Join | Leave | Block) {
        member
    } else {
        "a"
    };
    Some(Submission {
        body: RoomMute {
            until_ms: flag.into(),
        }
        .to_body(),
        ..submission(number, sender, member, Operation::Room(operation))
    })
}

/// Only `d` leaves, and it is never handed the room, so no stand-in is needed.
fn rank_request(number: u8, site: &Site, (_, choice, who, flag): Step) -> Option<Submission> {
    let mut change = RoomChange::default();
    match choice {
        0..5 => {
            let managers = [Some(MEMBERS[who]), flag.then_some("d")];
            change.managers = Some(managers.into_iter().flatten().map(account).collect());
        }
        5..8 => change.founder = Some(account(["a", "b", "c"][who])),
        8..10 => return Some(in_room(number, "d", RoomOperation::Leave)),
        10 => change.profile.kind = Some(1),
        _ => return None,
    }
    Some(modify(number, site, &change))
}

/// A member's values in the model.
#[derive(Debug, Clone, Copy, Default)]
struct Member {
    has_left: bool,
    is_banned: bool,
    has_blocked: bool,
    muted_until_ms: i64,
}

impl Member {
    fn apply(&mut self, request: &Submission) {
        match request.operation {
            Operation::Room(RoomOperation::Join) => {
                self.has_left = false;
                self.has_blocked = false;
            }
            Operation::Room(RoomOperation::Pull) => {
                self.has_left = false;
                self.is_banned = false;
            }
            Operation::Room(RoomOperation::Block) => {
                self.has_left = true;
                self.has_blocked = true;
            }
            Operation::Room(RoomOperation::Ban) => {
                self.has_left = true;
                self.is_banned = true;
            }
            Operation::Room(RoomOperation::Mute) => {
                self.muted_until_ms = RoomMute::from_body(&request.body).unwrap().until_ms
            }
            _ => self.has_left = true,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn latest_block_or_unblock_stands(steps in steps()) {
        let mut blocks = [false; 2];
        let sites = run(&Site::of_friends(1), steps, friendship_request, |_, request| {
            blocks[Side::of(&request.sender, &request.peer) as usize] = request.operation == Operation::BlockAccount;
        });
        for site in &sites {
            let found = [Side::Smaller, Side::Larger].map(|side| site.state.relations.get(side) == Relation::Blocked);
            prop_assert_eq!((found, site.state.relations), (blocks, sites[0].state.relations));
        }
    }

    #[test]
    fn latest_friend_request_or_removal_stands(mut steps in steps()) {
        steps.retain(|(_, choice, ..)| choice / 4 != 2);
        let mut relations = Relations::FRIENDS;
        let sites = run(&Site::of_friends(1), steps, friendship_request, |_, request| {
            relations = match request.operation {
                Operation::AddFriend => relations.with(Side::of(&request.sender, &request.peer), Relation::Added),
                _ => Relations::default(),
            };
        });
        prop_assert_eq!(sites.map(|site| site.state.relations), [relations; 3]);
    }

    #[test]
    fn latest_value_of_each_profile_field_and_setting_stands(steps in steps()) {
        let mut profile = RoomProfile::default();
        let mut settings = RoomSettings::default();
        let sites = run(&room(), steps, attribute_request, |_, request| {
            if request.operation == Operation::Room(RoomOperation::Modify) {
                profile = profile.changed_by(&RoomChange::from_body(&request.body).unwrap().profile);
                return;
            }
            let given = crate::conversation::RoomConfiguration::from_body(&request.body).unwrap();
            settings.closed = given.closed.unwrap_or(settings.closed);
            settings.history_hidden = given.history_hidden.unwrap_or(settings.history_hidden);
        });
        for site in &sites {
            prop_assert_eq!((&site.room().profile, site.room().settings), (&profile, settings));
        }
    }

    #[test]
    fn latest_membership_ban_block_and_mute_stand(steps in steps()) {
        let mut members: BTreeMap<AccountId, Member> = BTreeMap::new();
        let sites = run(&room(), steps, member_request, |_, request| {
            members.entry(request.peer.clone()).or_default().apply(request);
        });
        for site in &sites {
            for (account, expected) in &members {
                let Member { has_left, is_banned, has_blocked, muted_until_ms } = *expected;
                let row = site.row(account.as_str());
                prop_assert_eq!(
                    (row.standing.is_member(), row.standing.is_banned(), row.standing.has_blocked(), row.muted_until_ms),
                    (!(has_left || is_banned || has_blocked), is_banned, has_blocked, muted_until_ms)
                );
            }
        }
    }

    #[test]
    fn handovers_lists_and_departures_of_managers_all_stand(steps in steps()) {
        let mut founder = account("a");
        let mut managers = BTreeSet::from([account("b")]);
        let mut has_left = false;
        let sites = run(&managed_room(), steps, rank_request, |site, request| {
            let change = RoomChange::from_body(&request.body).unwrap_or_default();
            has_left |= request.operation == Operation::Room(RoomOperation::Leave);
            if let Some(list) = change.managers {
                managers = list.into_iter().filter(|one| site.room().rank(one) != Rank::Founder).collect();
            }
            if let Some(new) = change.founder.filter(|new| *new != request.sender) {
                founder = new;
                managers.insert(request.sender.clone());
            }
        });
        managers.retain(|one| *one != founder && !(has_left && *one == account("d")));
        let expected = Leaders { founder, managers: managers.into_iter().collect() };
        for site in &sites {
            prop_assert_eq!(&Leaders::of(Some(site.room())), &expected);
        }
    }

    #[test]
    fn baseline_reproduces_the_registers(attributes in steps(), ranks in steps()) {
        let [site, ..] = run(&managed_room(), attributes, attribute_request, |_, _| {});
        let later = |number: u8, site: &Site, step| rank_request(number + 100, site, step);
        let [site, ..] = run(&site, ranks, later, |_, _| {});
        let registers = |site: &Site| site.state.replica.as_ref().unwrap().register_parts(Some(site.room()));
        let mut copy = Site::default().numbered(4);
        for (part, key) in registers(&site).into_iter().zip(200..) {
            let part = part.into_submission(ConversationId([7; 16]), true, MessageKey([key; 16]));
            copy.commit(vec![Submission::decode_replicated(&part.encode_replicated().unwrap()).unwrap()]);
        }
        prop_assert_eq!(registers(&copy), registers(&site));
    }
}

#[test]
fn first_profile_write_is_whole_for_older_versions() {
    let mut site = room();
    for number in [0, 1] {
        site.submit(attribute_request(10 + number, &site, (0, number, 0, false)).unwrap());
    }
    let writes = &site.records.last().unwrap().header.writes;
    assert_eq!(writes[0], Write::Profile(Box::new(site.room().profile.clone())));
}

/// Returns a private, encrypted room of `a` with the member `b`.
fn encrypted_room() -> Site {
    let creation = RoomCreation {
        id: RoomId::new("r").unwrap(),
        private: true,
        profile: RoomProfile::default(),
    };
    let mut site = Site::default().numbered(1);
    site.submit(Submission {
        body: creation.to_body(),
        ..in_room(1, "a", RoomOperation::Create)
    });
    site.submit(in_room(2, "a", RoomOperation::Encrypt));
    site.submit(submission(3, "a", "b", Operation::Room(RoomOperation::Pull)));
    site
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn key_epochs_converge_and_identify_the_members(steps in steps()) {
        let mut seen = Vec::new();
        let first = encrypted_room();
        let sites = run(&first, steps, member_request, |before, _| seen.push(before.clone()));
        prop_assert!(sites.iter().all(|site| site.state.key_epoch == sites[0].state.key_epoch));
        let mut members = BTreeMap::new();
        for site in seen.iter().chain(&sites) {
            let standings: BTreeMap<_, _> = site.members.iter().map(|row| (&row.account, row.standing)).collect();
            let present: Vec<_> = standings.into_iter().filter(|(_, standing)| standing.is_member()).collect();
            prop_assert_eq!(&*members.entry(site.state.key_epoch).or_insert(present.clone()), &present);
        }
    }
}

#[test]
fn outsider_does_not_change_the_key_epoch() {
    use RoomOperation::{Block, Join, Leave, Refuse};
    let mut east = encrypted_room();
    let mut west = east.numbered(2);
    for (operation, number) in [Join, Leave, Join, Refuse, Block, Block].into_iter().zip(10..) {
        let before = east.state.key_epoch;
        let sender = if operation == Refuse { "a" } else { "c" };
        east.submit(submission(number, sender, "c", Operation::Room(operation)));
        west.commit(east.events());
        assert_eq!(east.state.key_epoch, before, "{operation:?}");
        assert_eq!(west.state.key_epoch, east.state.key_epoch);
    }
}

#[test]
fn deleting_a_former_member_does_not_restore_its_key_epoch() {
    let mut site = encrypted_room();
    let with_member = site.state.key_epoch;
    site.submit(in_room(4, "b", RoomOperation::Leave));
    // The store applies this change when it detaches a deleted account.
    let after_deletion = next_key_epoch(site.state.key_epoch, account("b").as_bytes());
    assert_ne!(after_deletion, with_member);
}

#[test]
fn founder_ends_a_mute_that_was_concurrent_with_the_hand_over() {
    let mut east = room();
    let mut west = east.numbered(2);
    let mute = |number, sender, target, until_ms| Submission {
        body: RoomMute { until_ms }.to_body(),
        ..submission(number, sender, target, Operation::Room(RoomOperation::Mute))
    };
    let change = RoomChange {
        founder: Some(account("b")),
        ..RoomChange::default()
    };
    east.submit(modify(4, &east, &change));
    west.submit(mute(5, "a", "b", i64::MAX));
    exchange(&mut east, &mut west);
    assert_eq!(east.row("b").muted_until_ms, i64::MAX);
    east.submit(mute(6, "b", "b", 0));
    east.submit(mute(7, "b", "a", i64::MAX));
    let by_manager = east.commit(vec![mute(8, "a", "a", 0)]);
    assert_eq!(by_manager, [Verdict::Refuse(Refusal::OwnAccount)]);
    exchange(&mut east, &mut west);
    assert_eq!([&east, &west].map(|site| site.row("b").muted_until_ms), [0, 0]);
}
