//! Rooms that a backend declares.

use super::mirror::SYSTEM;
use super::*;
use crate::tenant::Tenant;
use crate::withdrawal::ConversationWithdrawal;

impl World {
    /// Returns a declared room of the moderator `m` and the plain member `p`.
    fn declared() -> Self {
        let declaration = Declaration {
            name: "order".to_owned(),
            tenant: Tenant::default(),
        };
        let creation = RoomCreation {
            id: room_id(),
            private: true,
            profile: RoomProfile {
                extra: Some(declaration.to_extra()),
                ..RoomProfile::default()
            },
        };
        let mut world = Self::default();
        world
            .run(SYSTEM, SYSTEM, RoomOperation::Create, creation.to_body())
            .unwrap();
        for member in ["m", "p"] {
            world.done(SYSTEM, member, RoomOperation::Admit);
        }
        let claim = Some(Redeclaration::claim(&[account("m")]));
        world.redeclare(&Redeclaration {
            moderators_claim: claim,
            ..Redeclaration::default()
        });
        world.claim = claim;
        world.modify(SYSTEM, managers(&["m"])).unwrap();
        world.claim = None;
        world
    }

    fn redeclare(&mut self, fields: &Redeclaration) {
        self.run(SYSTEM, SYSTEM, RoomOperation::Modify, fields.to_body())
            .unwrap();
    }
}

#[test]
fn later_claim_stops_the_changes_of_an_earlier_declaration() {
    let mut world = World::declared();
    let [earlier, later] = ["a", "b"].map(|name| Some(Redeclaration::claim(&[account(name)])));
    for members_claim in [earlier, later] {
        world.redeclare(&Redeclaration {
            members_claim,
            ..Redeclaration::default()
        });
    }
    world.claim = earlier;
    assert_eq!(
        world.ask(SYSTEM, "a", RoomOperation::Admit),
        Err(Refusal::Superseded)
    );
    assert_eq!(
        world.ask(SYSTEM, "p", RoomOperation::Dismiss),
        Err(Refusal::Superseded)
    );
    assert_eq!(world.modify(SYSTEM, managers(&["p"])), Err(Refusal::Superseded));
    world.claim = later;
    world.done(SYSTEM, "b", RoomOperation::Admit);
}

#[test]
fn moderator_bans_but_adds_no_member_and_changes_no_setting() {
    let mut world = World::declared();
    assert_eq!(world.ask("p", "m", RoomOperation::Ban), Err(Refusal::NotAllowed));
    assert_eq!(world.ask("m", "s", RoomOperation::Pull), Err(Refusal::NotAllowed));
    let closing = RoomConfiguration {
        closed: Some(true),
        ..RoomConfiguration::default()
    };
    assert_eq!(
        world.run("m", "m", RoomOperation::Configure, closing.to_body()),
        Err(Refusal::NotAllowed)
    );
    world.done("m", "p", RoomOperation::Ban);
    assert!(world.standing("p").is_banned());
}

#[test]
fn closing_and_removal_end_revoking() {
    let mut world = World::declared();
    let said = Mid(world.done("p", "p", RoomOperation::Message).seq.0);
    let revoke = RoomOperation::Revoke(said);
    world.clone().done("m", "m", revoke);
    let mut removed = world.clone();
    removed.done(SYSTEM, "p", RoomOperation::Dismiss);
    assert_eq!(removed.ask("p", "p", revoke), Err(Refusal::NotAMember));
    world.redeclare(&Redeclaration {
        settings: RoomConfiguration {
            closed: Some(true),
            ..RoomConfiguration::default()
        },
        ..Redeclaration::default()
    });
    assert_eq!(world.ask("p", "p", revoke), Err(Refusal::RoomClosed));
    world.done("p", "p", RoomOperation::Delete(said));
}

fn with_audience(audience: Audience) -> Redeclaration {
    Redeclaration {
        audience: Some(audience),
        ..Redeclaration::default()
    }
}

#[test]
fn watcher_sends_and_reacts_without_a_row_until_it_is_muted_or_banned() {
    let mut world = World::declared();
    let said = Mid(world.done("p", "p", RoomOperation::Message).seq.0);
    world.vouched = true;
    for audience in [Audience::Readers, Audience::None] {
        world.redeclare(&with_audience(audience));
        assert_eq!(
            world.ask("w", "w", RoomOperation::Message),
            Err(Refusal::NotAMember)
        );
    }
    world.redeclare(&with_audience(Audience::Writers));
    let own = Mid(world.done("w", "w", RoomOperation::Message).seq.0);
    world.done("w", "w", RoomOperation::React(said));
    assert!(!world.members.contains_key(&account("w")));
    for change in [RoomOperation::Edit(own), RoomOperation::Revoke(said)] {
        assert_eq!(world.ask("w", "w", change), Err(Refusal::NotAMember));
    }
    world.done("m", "m", RoomOperation::Revoke(own));
    let [of_muted, of_banned] = ["w", "x"].map(|by| Mid(world.done(by, by, RoomOperation::Message).seq.0));

    let mute = RoomMute { until_ms: i64::MAX };
    world.run("m", "w", RoomOperation::Mute, mute.to_body()).unwrap();
    assert_eq!(world.ask("w", "w", RoomOperation::Message), Err(Refusal::Muted));
    world.done("w", "w", RoomOperation::Revoke(of_muted));
    world.done("m", "x", RoomOperation::Ban);
    assert_eq!(
        world.ask("x", "x", RoomOperation::Message),
        Err(Refusal::BannedFromPrivate)
    );
    assert_eq!(
        world.ask("x", "x", RoomOperation::Revoke(of_banned)),
        Err(Refusal::NotAMember)
    );
    world.vouched = false;
    assert_eq!(
        world.ask("y", "y", RoomOperation::Message),
        Err(Refusal::NotAMember)
    );
}

#[test]
fn audience_and_hidden_history_exclude_each_other() {
    let hiding = RoomConfiguration {
        history_hidden: Some(true),
        ..RoomConfiguration::default()
    };
    let hide = (RoomOperation::Configure, hiding.to_body());
    let admit = (RoomOperation::Modify, with_audience(Audience::Readers).to_body());
    for [first, second] in [[hide.clone(), admit.clone()], [admit, hide]] {
        let mut world = World::declared();
        world.run(SYSTEM, SYSTEM, first.0, first.1).unwrap();
        assert_eq!(
            world.run(SYSTEM, SYSTEM, second.0, second.1),
            Err(Refusal::NotAllowed)
        );
    }
}

#[test]
fn replay_after_a_rewind_narrows_the_audience_only_if_the_lost_commit_did() {
    use Audience::{Readers, Writers};
    for (stored, lost, replayed) in [
        (Readers, Audience::None, Audience::None),
        (Writers, Readers, Readers),
        (Writers, Writers, Writers),
        (Readers, Writers, Readers),
    ] {
        let mut world = World::declared();
        world.redeclare(&with_audience(stored));
        let before = world.state.clone();
        let mut change = with_audience(lost);
        change.settings.closed = Some(true);
        world.redeclare(&change);
        let place = (room_conversation(&room_id()), None);
        let logged = ConversationWithdrawal::between(place, (Some(&before), &[]), (&world.state, &[]));
        let mut rewound = Room::clone(&before.room.unwrap());
        logged.room.unwrap().repeat(&mut rewound, false);
        assert_eq!(rewound.audience(), replayed);
        assert!(rewound.is_run_by_backend() && rewound.settings.closed);
    }
}
