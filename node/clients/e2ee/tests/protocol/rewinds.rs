//! Rewinds of an honest server that random histories rarely reach.

use tim_e2ee::{Access, Content, Incoming, Kind, Status};

use crate::rooms::access;
use crate::server::{Scope, Server};
use crate::user::{ROOM, User, failure, pair, peer, room, run, trio};

#[test]
fn reset_on_a_new_device_is_restored_and_the_old_identity_cannot_return() {
    let (server, mut alice, mut old) = pair();
    let snapshot = server.snapshot();
    let mut bob = User::reset(&server, "BOB");
    alice.accept(&bob);
    for scope in [Scope::All, Scope::NoKeys("BOB")] {
        server.rewind(&snapshot, scope);
        run(old.device.rewound()).unwrap();
        assert_eq!(run(bob.device.sync()).unwrap(), Status::Ready);
        assert_eq!(run(old.device.sync()).unwrap(), Status::NeedsRecoveryKey);
        let message = alice.send(&peer("BOB"), "hello");
        assert_eq!(bob.receive(&peer("ALICE"), &message), Ok("hello".into()));
    }

    // Going back to the earlier recovery key is no rewind.
    server.data().now_ms += 60_000;
    run(old.device.reset(&old.key, "")).unwrap();
    assert_eq!(run(bob.device.sync()).unwrap(), Status::NeedsRecoveryKey);
}

#[test]
fn lost_addition_of_a_device_stops_no_sender() {
    let (server, mut alice, bob) = pair();
    let snapshot = server.snapshot();
    let mut phone = bob.add_device("phone");
    run(alice.device.contact("BOB")).unwrap();
    server.rewind(&snapshot, Scope::All);
    let message = alice.send(&peer("BOB"), "hello");
    assert_eq!(phone.receive(&peer("ALICE"), &message), Ok("hello".into()));
    assert_eq!(run(phone.device.sync()).unwrap(), Status::Ready);
}

#[test]
fn repeated_removal_outranks_the_lost_ones() {
    let (server, mut alice, mut bob) = pair();
    let mut closed = bob.add_device("closed");
    let ids = ["one", "two"];
    for id in ids {
        bob.add_device(id);
    }
    let snapshot = server.snapshot();
    ids.iter().for_each(|id| bob.remove_device(id).unwrap());
    bob.add_device("three");
    bob.remove_device("three").unwrap();
    run(alice.device.contact("BOB")).unwrap();

    server.rewind(&snapshot, Scope::All);
    server.data().now_ms += 60_000;
    ids.iter().for_each(|id| closed.remove_device(id).unwrap());
    let message = alice.send(&peer("BOB"), "hello");
    assert_eq!(closed.receive(&peer("ALICE"), &message), Ok("hello".into()));
}

#[test]
fn device_that_a_fork_has_dropped_can_still_be_removed() {
    let (server, mut alice, mut bob) = pair();
    let snapshot = server.snapshot();
    let mut dropped = bob.add_device("dropped");
    run(bob.device.sync()).unwrap();
    server.rewind(&snapshot, Scope::All);
    bob.add_device("other");
    bob.remove_device("dropped").unwrap();
    let message = alice.send(&peer("BOB"), "secret");
    assert!(dropped.receive(&peer("ALICE"), &message).is_err());
}

#[test]
fn state_of_a_released_client_is_repaired_by_the_user() {
    let (server, mut alice, mut bob, _) = trio();
    alice.add_device("stolen");
    let snapshot = server.snapshot();
    alice.remove_device("stolen").unwrap();
    server.set_member(ROOM, "CAROL", false);
    alice.admit(&[]);
    bob.send(&room(), "pins the record and the list");

    server.rewind(&snapshot, Scope::All);
    let mut alice = alice.as_released();
    assert_eq!(run(alice.device.sync()).unwrap(), Status::NeedsRecoveryKey);
    run(alice.device.add_device(&alice.key, "")).unwrap();
    assert_eq!(run(alice.device.devices()).unwrap().len(), 1);
    assert_eq!(failure(run(alice.device.admit(ROOM, &[]))), "outdatedMemberList");
    server.set_member(ROOM, "CAROL", false);
    alice.admit(&["BOB"]);
    let message = bob.send(&room(), "hello");
    assert_eq!(alice.receive(&room(), &message), Ok("hello".into()));
}

#[test]
fn forked_member_lists_keep_both_the_removal_and_the_admission() {
    for lost_versions in 1..3 {
        let (server, mut alice, mut bob, _) = trio();
        let mut closed = alice.add_device("closed");
        let mut dave = User::new(&server, "DAVE");
        User::new(&server, "ERIN");
        let snapshot = server.snapshot();
        server.set_member(ROOM, "CAROL", false);
        alice.admit(&[]);
        if lost_versions == 2 {
            alice.admit(&["ERIN"]);
        }

        server.rewind(&snapshot, Scope::All);
        closed.admit(&["DAVE"]);
        let message = dave.send(&room(), "hello");
        assert_eq!(alice.receive(&room(), &message).map(drop), Ok(()));
        run(alice.device.rewound()).unwrap();
        let granted = Access::Granted;
        let carol = Access::NotAdmitted;
        assert_eq!(access(&mut bob), [granted, granted, carol, granted]);
        assert_eq!(bob.receive(&room(), &message), Ok("hello".into()));
    }
}

#[test]
fn lost_encryption_is_enabled_again_without_a_message() {
    let plain = Incoming {
        sender: "BOB".into(),
        mid: 1,
        kind: Kind::Message,
        epoch: None,
        data: None,
    };
    for trigger in ["event", "start", "delivery"] {
        let server = Server::default();
        let mut alice = User::new(&server, "ALICE");
        let mut bob = User::new(&server, "BOB");
        let snapshot = server.snapshot();
        run(alice.device.enable(&peer("BOB"))).unwrap();
        server.rewind(
            &snapshot,
            if trigger == "start" {
                Scope::All
            } else {
                Scope::Directs
            },
        );
        alice.restart();
        match trigger {
            "event" => drop(run(alice.device.rewound()).unwrap()),
            "start" => drop(run(alice.device.sync()).unwrap()),
            _ => drop(alice.receive(&peer("BOB"), &plain)),
        }
        assert!(run(bob.device.is_encrypted(&peer("ALICE"))).unwrap(), "{trigger}");
    }
}

/// The server recognises the retry of a message that has survived only by its bytes.
#[test]
fn saved_ciphertext_survives_a_rewind() {
    let (server, mut alice, _) = pair();
    let chat = peer("BOB");
    let content = Content::text("once");
    let first = run(alice.device.encrypt_with_id(&chat, &content, 1)).unwrap();
    server.rewind(&server.snapshot(), Scope::All);
    run(alice.device.rewound()).unwrap();
    assert_eq!(
        run(alice.device.encrypt_with_id(&chat, &content, 1)).unwrap(),
        first
    );
}

#[test]
fn founder_restores_a_room_that_was_still_plain() {
    let (server, mut alice, _) = pair();
    let snapshot = server.snapshot();
    run(alice.device.enable(&room())).unwrap();
    alice.admit(&["BOB"]);
    server.rewind(&snapshot, Scope::Rooms);
    server.data().lose = Some("putMemberList");
    assert_eq!(failure(run(alice.device.rewound())), "host");
    run(alice.device.rewound()).unwrap();
    assert_eq!(access(&mut alice), [Access::Granted]);
}

#[test]
fn earlier_readers_of_a_superseded_fork_are_kept() {
    let (server, mut alice, mut bob) = pair();
    let [mut closed, ..] = ["closed", "one", "two", "three"].map(|id| bob.add_device(id));
    let snapshot = server.snapshot();
    bob.remove_device("one").unwrap();
    server.rewind(&snapshot, Scope::All);
    closed.remove_device("two").unwrap();
    let message = alice.send(&peer("BOB"), "hello");
    closed.remove_device("three").unwrap();
    assert_eq!(run(bob.device.rewound()).unwrap(), Status::Ready);
    assert_eq!(bob.look_up(&peer("ALICE"), &message), Ok("hello".into()));
}

#[test]
fn reset_to_the_earlier_key_outranks_a_clock_that_is_ahead() {
    let (server, _, mut old) = pair();
    server.data().now_ms = 86_400_000;
    let mut ahead = User::reset(&server, "BOB");
    server.data().now_ms = 3_600_000;
    run(old.device.reset(&old.key, "")).unwrap();
    assert_eq!(run(ahead.device.sync()).unwrap(), Status::NeedsRecoveryKey);
    assert_eq!(run(old.device.sync()).unwrap(), Status::Ready);
}

#[test]
fn unavailable_conversations_hold_up_no_other() {
    // A slow failure ends the attempt, and the next one continues after it.
    for (delay_ms, attempts) in [(0, 1), (60_000, 3)] {
        let server = Server::default();
        let [mut alice, _, _, mut dave] = ["ALICE", "BOB", "CAROL", "DAVE"].map(|id| User::new(&server, id));
        let snapshot = server.snapshot();
        for account in ["BOB", "CAROL", "DAVE"] {
            run(alice.device.enable(&peer(account))).unwrap();
        }
        server.rewind(&snapshot, Scope::Directs);
        server.data().outages = [(peer("BOB"), delay_ms), (peer("CAROL"), delay_ms)].into();
        for _ in 0..attempts {
            assert!(run(alice.device.rewound()).unwrap_err().is_transient());
        }
        assert!(run(dave.device.is_encrypted(&peer("ALICE"))).unwrap());
        assert_eq!(server.data().now_ms, attempts * delay_ms);

        server.data().outages.clear();
        run(alice.device.rewound()).unwrap();
        assert!(server.data().conversation("ALICE", &peer("BOB")).epoch > 0);
    }
}
