//! The rules of encrypted rooms.

use super::*;
use crate::conversation::{Grants, MemberList};
use RoomOperation::{Encrypt, Kick, Message, Pull, Rekey};

/// An encrypted room of the founder `f`, the manager `m` and the member `p`.
fn encrypted() -> World {
    let mut world = World::default();
    world.create("f", true);
    world.done("f", "f", Encrypt);
    world.done("f", "m", Pull);
    world.done("f", "p", Pull);
    world.modify("f", managers(&["m"])).unwrap();
    world.key_epoch = Some(world.state.key_epoch);
    world
}

fn grants(sender: &str, recipients: &[&str]) -> Grants {
    let boxed = |name: &&str| (account(name), Bytes::from_static(b"box"));
    Grants {
        sender: account(sender),
        session: "session".to_owned(),
        header: Bytes::from_static(b"header"),
        boxes: recipients.iter().map(boxed).collect(),
    }
}

fn member_list() -> Bytes {
    let list = Bytes::from_static(b"list");
    MemberList { version: 1, list }.to_body()
}

#[test]
fn only_the_founder_encrypts_and_only_a_new_private_room() {
    for (private, before) in [
        (false, None),
        (true, Some(("p", Pull))),
        (true, Some(("f", Message))),
    ] {
        let mut world = World::default();
        world.create("f", private);
        if let Some((target, operation)) = before {
            world.done("f", target, operation);
        }
        assert_eq!(world.ask("f", "f", Encrypt), Err(Refusal::NotEncryptable));
        assert_eq!(world.ask("f", "f", Rekey), Err(Refusal::NotEncrypted));
        assert_eq!(world.state.key_epoch, 0);
    }
    let mut world = encrypted();
    assert_eq!(world.ask("f", "f", Encrypt), Err(Refusal::AlreadyEncrypted));
    assert_eq!(world.ask("m", "m", Encrypt), Err(Refusal::FounderOnly));
    assert_eq!(world.ask("x", "x", Encrypt), Err(Refusal::NotAMember));
}

#[test]
fn only_the_founder_admits_up_to_the_limit_and_cannot_hand_over() {
    let mut world = encrypted();
    assert_eq!(world.ask("m", "q", Pull), Err(Refusal::FounderOnly));
    assert_eq!(
        world.run("m", "m", RoomOperation::MemberList, member_list()),
        Err(Refusal::FounderOnly)
    );
    let handover = RoomChange {
        founder: Some(account("m")),
        ..RoomChange::default()
    };
    assert_eq!(world.modify("f", handover), Err(Refusal::FounderOnly));
    world.done("f", "q", Pull);
    assert_eq!(world.ask("f", "r", Pull), Err(Refusal::RoomFull));
    world.done("m", "q", Kick);
}

#[test]
fn epoch_changes_exactly_when_the_readers_may_have_changed() {
    use RoomOperation::{Ban, Block, Leave, Mute};
    let mute = RoomMute { until_ms: 1 }.to_body();
    for (by, target, operation, body, changes) in [
        ("f", "q", Pull, Bytes::new(), true),
        ("m", "p", Kick, Bytes::new(), true),
        ("m", "p", Ban, Bytes::new(), true),
        ("p", "p", Leave, Bytes::new(), true),
        ("p", "p", Block, Bytes::new(), true),
        ("x", "x", Block, Bytes::new(), false),
        ("x", "x", RoomOperation::Join, Bytes::new(), false),
        ("x", "x", Rekey, Bytes::new(), true),
        ("f", "f", RoomOperation::MemberList, member_list(), true),
        (
            "p",
            "p",
            RoomOperation::Grants,
            grants("p", &["f"]).to_body(),
            false,
        ),
        ("m", "p", Mute, mute, false),
        ("p", "p", Message, Bytes::new(), false),
    ] {
        let mut world = encrypted();
        world.run(by, target, operation, body).unwrap();
        let refusal = world.ask("f", "f", Message).err();
        assert_eq!(
            refusal,
            changes.then_some(Refusal::StaleKeyEpoch),
            "{operation:?}"
        );
    }
}

#[test]
fn grants_are_from_and_for_members_and_leave_an_empty_entry() {
    let mut world = encrypted();
    let mut put = |by, grants: Grants| world.run(by, by, RoomOperation::Grants, grants.to_body());
    let entry = put("p", grants("p", &["f", "m", "p"])).unwrap();
    assert_eq!((entry.kind, entry.body.len()), (EntryKind::Unannounced, 0));
    assert_eq!(put("x", grants("x", &["f"])), Err(Refusal::NotAMember));
    let oversized = Grants {
        header: vec![0; crate::conversation::MAX_HEADER_BYTES + 1].into(),
        ..grants("p", &["f"])
    };
    for invalid in [
        grants("p", &["x"]),
        grants("f", &["f"]),
        grants("p", &[]),
        oversized,
    ] {
        assert_eq!(put("p", invalid), Err(Refusal::InvalidKeys));
    }
}
