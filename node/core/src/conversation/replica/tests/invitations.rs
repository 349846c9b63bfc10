//! Invitations, pins and the newer room settings across data centres.

use proptest::test_runner::RngSeed;

use super::*;
use crate::conversation::{PinChange, Pins, RoomConfiguration, RoomSettings, Standing, concerned};

fn pin(number: u8, operation: Operation, mid: u8, pinned: bool) -> Submission {
    let mid = Mid(mid.into());
    Submission {
        body: PinChange { mid, pinned }.to_body(),
        ..submission(number, "a", "b", operation)
    }
}

fn configure(number: u8, announcement: Option<bool>, link_epoch: Option<u64>) -> Submission {
    let change = RoomConfiguration {
        announcement,
        link_epoch,
        ..RoomConfiguration::default()
    };
    Submission {
        body: change.to_body(),
        ..in_room(number, "a", RoomOperation::Configure)
    }
}

impl Site {
    fn row_of(&self, account: AccountId) -> RoomMember {
        let row = self.members.iter().rfind(|row| row.account == account);
        row.cloned().unwrap_or_else(|| RoomMember::non_member(account))
    }

    fn shared(&self) -> (Pins, Option<RoomSettings>, Standing) {
        let settings = self.state.room.as_ref().map(|room| room.settings);
        (
            self.row_of(AccountId::system()).pins,
            settings,
            self.row_of(account("d")).standing,
        )
    }

    /// Returns the inviter of `d` while the invitation is open.
    fn inviter(&self) -> Option<AccountId> {
        let row = Some(self.row_of(account("d"))).filter(|row| row.standing.is_invited())?;
        Some(self.entries[row.invited_at.0 as usize - 1].0.sender.clone())
    }

    /// Returns a new data centre that has received only this one's registers.
    fn rebuilt(&self) -> Self {
        let replica = self.state.replica.as_ref().unwrap();
        let room = self.state.room.as_deref();
        let rows = [account("d"), AccountId::system()].map(|account| self.row_of(account));
        let parts = replica.register_parts(room).into_iter();
        let parts = parts.chain(rows.iter().filter_map(Baseline::of_member));
        let mut site = Self::default().numbered(9);
        for (part, key) in parts.zip(1..) {
            let part = part.into_submission(ConversationId([7; 16]), room.is_some(), MessageKey([key; 16]));
            site.commit(vec![
                Submission::decode_replicated(&part.encode_replicated().unwrap()).unwrap(),
            ]);
        }
        site
    }
}

#[test]
fn concurrent_pins_between_two_accounts_both_hold_and_reach_a_baseline() {
    let mut east = Site::of_friends(1);
    let mut west = Site::of_friends(2);
    east.submit(pin(1, Operation::Pin, 5, true));
    west.submit(pin(2, Operation::Pin, 6, true));
    exchange(&mut east, &mut west);
    for site in [&east, &west, &east.rebuilt()] {
        assert_eq!(Vec::from_iter(site.shared().0.messages()), [Mid(6), Mid(5)]);
    }
    let part = Baseline::of_member(&east.row_of(AccountId::system())).unwrap();
    let part = part.into_submission(ConversationId([7; 16]), false, MessageKey([9; 16]));
    assert!(
        concerned(&part).contains(&AccountId::system()),
        "the store loads the row"
    );
    assert_eq!(
        west.commit(vec![part]),
        [Verdict::Refuse(Refusal::AlreadyReplicated)]
    );
}

#[test]
fn merged_appointment_starts_the_same_mandate() {
    let mut east = room();
    let mut west = east.numbered(2);
    for (number, managers) in [(4, vec![account("b")]), (5, Vec::new()), (6, vec![account("b")])] {
        let change = RoomChange {
            managers: Some(managers),
            ..RoomChange::default()
        };
        east.submit(Submission {
            body: change.to_body(),
            ..in_room(number, "a", RoomOperation::Modify)
        });
    }
    exchange(&mut east, &mut west);
    let appointed_ns = east.state.last_timestamp_ns;
    for site in [&east, &west] {
        let room = site.state.room.as_ref().unwrap();
        let is_led = [appointed_ns - 1, appointed_ns].map(|ns| room.is_led_since(&account("b"), ns));
        assert_eq!(is_led, [false, true]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn invitations_pins_and_settings_converge_in_any_order(
        steps in prop::collection::vec((0..3_usize, 0..18_u8, any::<bool>(), 1..5_u8), 1..30),
    ) {
        use RoomOperation::{Accept, Ban, Decline, Invite, JoinByLink, Kick, Pin};
        let first = room();
        let mut sites = [1, 2, 3].map(|number| first.numbered(number));
        for ((site, choice, flag, small), number) in steps.into_iter().zip(4..) {
            let about = |sender, peer, operation| submission(number, sender, peer, Operation::Room(operation));
            let operation = match choice {
                0..5 => about(if flag { "a" } else { "b" }, "d", Invite),
                5 | 6 => about("d", "d", if flag { Accept } else { Decline }),
                7 => about("a", "d", if flag { Kick } else { Ban }),
                8 => about("d", "a", JoinByLink),
                9..12 => pin(number, Operation::Room(Pin), small, flag),
                12 => configure(number, Some(flag), None),
                13 => configure(number, None, Some(number.into())),
                _ => {
                    let from = sites[(site + 1 + usize::from(flag)) % 3].clone();
                    sites[site].receive(&from, small.into());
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
        for site in &sites[1..] {
            prop_assert_eq!((site.shared(), site.inviter()), (sites[0].shared(), sites[0].inviter()));
        }
        prop_assert_eq!(sites[0].rebuilt().shared(), sites[0].shared());
    }
}
