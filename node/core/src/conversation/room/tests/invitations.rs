//! The home's checks of invitations and links, which follow those of the service.

use super::*;
use RoomOperation::{Accept, Ban, Decline, Encrypt, Invite, Join, JoinByLink, Kick, Leave, Message};

#[test]
fn only_an_open_invitation_is_accepted_or_declined() {
    let mut invited = World::with_members(true);
    let entry = invited.done("m", "s", Invite);
    assert_eq!(invited.ask("f", "s", Invite), Err(Refusal::Unchanged));
    assert_eq!(invited.members[&account("s")].invited_at, entry.seq);
    invited.done("f", "f", Message);
    assert!(invited.shown("s").is_empty() && invited.room().members == 4);
    for answer in [Accept, Join] {
        assert_eq!(invited.clone().done("s", "s", answer).kind, EntryKind::RoomPassed);
    }
    for (by, end) in [("s", Decline), ("s", Leave), ("m", Kick), ("m", Ban)] {
        let mut world = invited.clone();
        assert_eq!(world.done(by, "s", end).kind, EntryKind::Unannounced);
        for answer in [Accept, Decline] {
            assert_eq!(
                world.ask("s", "s", answer),
                Err(Refusal::InvitationInvalid),
                "{end:?}"
            );
        }
    }
}

#[test]
fn link_needs_a_creator_that_still_leads() {
    let mut world = World::with_members(true);
    assert_eq!(world.clone().done("s", "m", JoinByLink).audience, [account("s")]);
    world.modify("f", managers(&[])).unwrap();
    assert_eq!(world.ask("s", "m", JoinByLink), Err(Refusal::InvitationInvalid));
}

#[test]
fn encrypted_room_takes_no_link_and_changes_its_epoch_with_its_invitees() {
    let mut world = World::default();
    world.create("f", true);
    world.done("f", "f", Encrypt);
    assert_eq!(world.ask("s", "f", JoinByLink), Err(Refusal::InvitationInvalid));
    for (by, operation) in [("f", Invite), ("s", Decline), ("f", Invite), ("s", Accept)] {
        let before = world.state.key_epoch;
        world.done(by, "s", operation);
        assert_ne!(world.state.key_epoch, before, "{operation:?}");
    }
}

#[test]
fn configuration_is_exchanged_with_version_0_2() {
    let old = (Some(true), None::<bool>);
    let new = RoomConfiguration {
        closed: Some(true),
        ..RoomConfiguration::default()
    };
    let body = Bytes::from(postcard::to_stdvec(&old).unwrap());
    assert_eq!(RoomConfiguration::from_body(&body), Some(new));
    assert_eq!(postcard::from_bytes(&new.to_body()), Ok(old));
}

#[test]
fn mandate_restarts_with_each_appointment_and_mute() {
    let mut world = World::with_members(true);
    let manager = account("m");
    let granted_ns = world.state.last_timestamp_ns;
    world.modify("f", managers(&["m", "p"])).unwrap();
    let handover = RoomChange {
        founder: Some(manager.clone()),
        ..RoomChange::default()
    };
    let mut handed = world.clone();
    handed.modify("f", handover).unwrap();
    for leader in ["f", "m"] {
        assert!(handed.room().is_led_since(&account(leader), granted_ns));
    }

    let mut demoted = world.clone();
    let mut muted = world.clone();
    let mut inherited = world;
    for list in [&[][..], &["m"]] {
        demoted.modify("f", managers(list)).unwrap();
    }
    for until_ms in [10, 0] {
        let body = RoomMute { until_ms }.to_body();
        muted.run("f", "m", RoomOperation::Mute, body).unwrap();
    }
    inherited.modify("f", managers(&[])).unwrap();
    let before = inherited.room().clone();
    let mut after = before.without_account(&account("f"), true, Some(&manager), inherited.state.head);
    after.update_mandates(&before, inherited.state.last_timestamp_ns);
    inherited.state.room = Some(Arc::new(after));
    for world in [demoted, muted, inherited] {
        assert!(!world.room().is_led_since(&manager, granted_ns));
        assert!(world.room().is_led_since(&manager, world.state.last_timestamp_ns));
    }
}
