//! Rooms that a backend declares.

use super::mirror::SYSTEM;
use super::*;
use crate::tenant::Tenant;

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
