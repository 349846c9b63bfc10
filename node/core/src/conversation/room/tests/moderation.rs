//! Deleting messages, mutes, closed rooms and hidden history.

use super::mirror::SYSTEM;
use super::*;
use RoomOperation::{Application, Delete, Edit, Join, Kick, Leave, Message, Pull, React, Revoke};

impl World {
    fn mute(&mut self, by: &str, member: &str, until_ms: i64) -> Option<Refusal> {
        let body = RoomMute { until_ms }.to_body();
        self.run(by, member, RoomOperation::Mute, body).err()
    }

    fn configure(&mut self, by: &str, closed: Option<bool>, history_hidden: Option<bool>) -> Option<Refusal> {
        let change = RoomConfiguration {
            closed,
            history_hidden,
            ..RoomConfiguration::default()
        };
        self.run(by, by, RoomOperation::Configure, change.to_body()).err()
    }

    fn refusal(&self, by: &str, operation: RoomOperation) -> Option<Refusal> {
        self.clone().ask(by, by, operation).err()
    }

    /// Returns the refusals for each way in which a member can send; `own` is a message of that member.
    fn speech(&self, by: &str, own: Mid) -> [Option<Refusal>; 4] {
        [Message, Application, Edit(own), React(own)].map(|operation| self.refusal(by, operation))
    }
}

#[test]
fn managers_revoke_but_do_not_edit_messages_of_lower_ranks() {
    let mut world = World::with_members(false);
    world.modify("f", managers(&["m", "q"])).unwrap();
    let said = ["f", "m", "q", "p"].map(|name| world.done(name, name, Message).mid());
    let may_revoke = |by| said.map(|mid| world.refusal(by, Revoke(mid)).is_none());
    assert_eq!(may_revoke("f"), [true; 4]);
    assert_eq!(may_revoke("m"), [false, true, false, true]);
    assert_eq!(may_revoke("p"), [false, false, false, true]);
    assert_eq!(world.refusal("f", Edit(said[3])), Some(Refusal::NotTheirs));
}

#[test]
fn administrator_lifts_a_ban_without_adding_the_account() {
    let mut world = World::with_members(false);
    world.done("f", "p", RoomOperation::Ban);
    assert_eq!(world.ask("f", "p", Kick).err(), Some(Refusal::NothingPending));
    assert_eq!(world.ask(SYSTEM, "q", Kick).err(), Some(Refusal::NotAllowed));
    world.done(SYSTEM, "p", Kick);
    assert_eq!(world.standing("p"), Standing::default());
    world.done("p", "p", Join);
    assert_eq!(world.standing("p"), Standing::MEMBER);
}

#[test]
fn administrator_deletes_a_message_of_a_former_member() {
    let mut world = World::with_members(false);
    let said = world.done("p", "p", Message);
    world.done("p", "p", Leave);
    assert_eq!(world.refusal("x", Revoke(said.mid())), Some(Refusal::NotAMember));
    assert_eq!(
        world.done("p", "p", Delete(said.mid())).kind,
        EntryKind::RoomRevoke
    );
    assert_eq!(world.entries[said.seq.0 as usize - 1].0, said.erased());
}

#[test]
fn edits_reactions_and_application_messages_reach_all_members() {
    let mut world = World::with_members(false);
    let said = world.done("p", "p", Message).mid();
    let entries = [Edit(said), React(said), Application].map(|operation| world.done("p", "p", operation));
    assert_eq!(
        entries.each_ref().map(|entry| entry.kind),
        [
            EntryKind::RoomEdit,
            EntryKind::RoomReaction,
            EntryKind::RoomApplication
        ]
    );
    assert!(world.shown("q").ends_with(&entries.map(|entry| entry.seq.0)));
    assert_eq!(world.speech("s", said), [Some(Refusal::NotAMember); 4]);
}

#[test]
fn mute_lasts_until_its_end_and_survives_rejoining() {
    let mut world = World::with_members(false);
    let said = world.done("p", "p", Message).mid();
    assert_eq!(world.mute("m", "p", 10), None);
    world.done("p", "p", Leave);
    world.done("p", "p", Join);
    world.now_ns = 9_999_999;
    assert_eq!(world.speech("p", said), [Some(Refusal::Muted); 4]);
    assert_eq!(world.refusal("p", Revoke(said)), None);
    assert_eq!(world.refusal("q", Message), None);
    world.now_ns += 1;
    assert_eq!(world.speech("p", said), [None; 4]);
    assert_eq!(world.mute("m", "p", i64::MAX), None);
    world.done("p", "p", Leave);
    assert_eq!(world.mute("m", "p", 0), None);
    world.done("p", "p", Join);
    assert_eq!(world.refusal("p", Message), None);
}

#[test]
fn managers_and_the_system_moderate() {
    let mut world = World::with_members(false);
    for (by, member, refusal) in [
        ("p", "q", Some(Refusal::NotAllowed)),
        ("m", "f", Some(Refusal::NotAllowed)),
        ("m", "m", Some(Refusal::OwnAccount)),
        ("m", "s", Some(Refusal::NothingPending)),
        ("f", "m", None),
        (SYSTEM, "f", None),
    ] {
        assert_eq!(world.mute(by, member, 10), refusal, "{by} mutes {member}");
    }
    assert_eq!(world.configure("p", Some(true), None), Some(Refusal::NotAllowed));
    for operation in [RoomOperation::Mute, RoomOperation::Configure] {
        assert_eq!(
            world.run("f", "p", operation, Bytes::new()),
            Err(Refusal::Malformed)
        );
    }
    let mut mirror = World::mirror(&["p"]);
    assert_eq!(mirror.mute(SYSTEM, "p", 10), None);
    assert_eq!(mirror.configure(SYSTEM, Some(true), None), None);
    mirror.done(SYSTEM, "q", RoomOperation::Admit);
    assert_eq!(mirror.refusal("q", Message), Some(Refusal::RoomClosed));
}

#[test]
fn closed_room_takes_no_messages_or_members_until_it_is_reopened() {
    for private in [false, true] {
        let mut world = World::with_members(private);
        let said = world.done("f", "f", Message).mid();
        assert_eq!(world.configure("m", Some(true), None), None);
        assert_eq!(world.configure("m", None, Some(true)), None);
        assert_eq!(world.speech("f", said), [Some(Refusal::RoomClosed); 4]);
        assert_eq!(world.refusal("s", Join), Some(Refusal::RoomClosed));
        assert_eq!(world.ask("f", "s", Pull), Err(Refusal::RoomClosed));
        assert_eq!(world.refusal("f", Revoke(said)), None);
        world.done("p", "p", Leave);
        world.done("f", "q", Kick);
        assert_eq!(world.configure("m", Some(false), None), None);
        assert_eq!(world.speech("f", said), [None; 4]);
        assert!(world.room().settings.history_hidden);
    }
}

#[test]
fn mute_and_an_administrators_closing_stop_the_details_and_the_pins() {
    let publish = |world: &World| {
        let mut topic = RoomChange::default();
        topic.profile.topic = Some("spam".to_owned());
        let pin = crate::conversation::PinChange {
            mid: Mid(1),
            pinned: true,
        };
        [
            world.clone().modify("f", topic).err(),
            world
                .clone()
                .run("f", "f", RoomOperation::Pin, pin.to_body())
                .err(),
        ]
    };
    let mut muted = World::with_members(false);
    let mut closed = World::with_members(false);
    assert_eq!(closed.configure("m", Some(true), None), None);
    assert_eq!(publish(&closed), [None; 2], "a leader can reopen it anyway");
    assert_eq!(closed.configure(SYSTEM, Some(true), None), None);
    assert_eq!(publish(&closed), [Some(Refusal::RoomClosed); 2]);

    assert_eq!(muted.mute(SYSTEM, "f", 10), None);
    assert_eq!(publish(&muted), [Some(Refusal::Muted); 2]);
    let handover = RoomChange {
        founder: Some(account("m")),
        ..RoomChange::default()
    };
    for promotion in [managers(&["m", "p"]), handover] {
        assert_eq!(muted.modify("f", promotion), Err(Refusal::Muted));
    }
    for addition in [Pull, RoomOperation::Invite] {
        assert_eq!(muted.ask("f", "s", addition), Err(Refusal::Muted));
    }
    muted.modify("f", managers(&[])).unwrap();
    muted.done("f", "p", Kick);
}

#[test]
fn hidden_history_takes_no_reactions() {
    let mut world = World::with_members(false);
    let before = world.done("p", "p", Message).mid();
    world.done("s", "s", Join);
    let after = world.done("p", "p", Message).mid();
    assert_eq!(world.refusal("s", React(before)), None);
    assert_eq!(world.configure("m", None, Some(true)), None);
    assert_eq!(world.refusal("s", React(before)), Some(Refusal::NoSuchMessage));
    assert_eq!(world.refusal("s", React(after)), None);
    assert_eq!(world.refusal("q", React(before)), None);
}

#[test]
fn only_the_system_makes_a_room_private() {
    let mut world = World::with_members(false);
    let change = RoomConfiguration {
        makes_private: true,
        ..RoomConfiguration::default()
    };
    let refused = world.run("f", "f", RoomOperation::Configure, change.to_body());
    assert_eq!(refused.err(), Some(Refusal::NotAllowed));
    world
        .run(SYSTEM, SYSTEM, RoomOperation::Configure, change.to_body())
        .unwrap();
    assert_eq!(world.configure("f", None, Some(true)), None);
    assert_eq!(world.done("s", "s", Join).kind, EntryKind::RoomApplied);
    assert_eq!((world.room().private, world.room().members), (true, 4));
}
