//! Identities, devices and trust.

use tim_e2ee::{Decrypted, Device, Incoming, RecoveryKey, State, Status, Trust, Unreadable};

use crate::server::{Link, Server};
use crate::user::{User, failure, pair, peer, run};

fn status(user: &mut User) -> Status {
    run(user.device.sync()).unwrap()
}

fn device_ids(user: &mut User) -> Vec<String> {
    run(user.device.devices())
        .unwrap()
        .into_iter()
        .map(|device| device.id)
        .collect()
}

fn trust(user: &mut User, account: &str) -> Trust {
    run(user.device.contact(account)).unwrap().unwrap().trust
}

#[test]
fn recovery_key_ignores_layout_and_detects_typing_errors() {
    let text = RecoveryKey::generate().to_string();
    let retyped = format!(" {}\n", text.to_uppercase().replace('-', " "));
    assert_eq!(retyped.parse::<RecoveryKey>().unwrap().to_string(), text);
    let mistyped = format!("{}{}", if text.starts_with('0') { '1' } else { '0' }, &text[1..]);
    for bad in ["", "é", &text[..71], &text[1..], &mistyped, &format!("{text}00")] {
        assert_eq!(
            failure(bad.parse::<RecoveryKey>()),
            "malformedRecoveryKey",
            "{bad}"
        );
    }
}

#[test]
fn device_needs_the_right_recovery_key_and_its_own_state() {
    let (server, mut alice, bob) = pair();
    let message = alice.send(&peer("BOB"), "hello");
    let mut phone = User::logged_in(&server, "BOB", State::new("phone"), bob.key.clone());
    assert_eq!(status(&mut phone), Status::NeedsRecoveryKey);
    assert_eq!(
        phone.receive(&peer("ALICE"), &message),
        Err(Unreadable::DeviceNotReady)
    );
    assert_eq!(phone.send_failure(&peer("ALICE")), "notReady");
    assert_eq!(
        failure(run(phone.device.add_device(&alice.key, "Phone"))),
        "wrongRecoveryKey"
    );
    assert_eq!(
        failure(run(phone.device.create(&alice.key, "Phone"))),
        "alreadySetUp"
    );

    server.data().race = Some("putKeys");
    run(phone.device.add_device(&bob.key, "Phone")).unwrap();
    assert_eq!(phone.receive(&peer("ALICE"), &message), Ok("hello".into()));
    assert_eq!(phone.device.fingerprint(), Some(bob.key.fingerprint()));

    let saved = phone.saved_state();
    assert!(!String::from_utf8_lossy(&saved).contains(&bob.key.to_string()));
    assert_eq!(failure(State::parse(&saved[..saved.len() - 1])), "damagedState");
    let link = Link {
        server,
        account: "ALICE".into(),
        disk: Default::default(),
    };
    assert_eq!(
        failure(Device::new(link, "ALICE", State::parse(&saved).unwrap()).map(drop)),
        "foreignState"
    );
}

#[test]
fn creation_survives_a_crash_before_the_response() {
    let server = Server::default();
    let mut alice = User::logged_in(&server, "ALICE", State::new("first"), RecoveryKey::generate());
    assert_eq!(status(&mut alice), Status::NotSetUp);
    server.data().lose = Some("putKeys");
    assert_eq!(failure(run(alice.device.create(&alice.key, "First"))), "host");
    alice.restart();
    assert_eq!(status(&mut alice), Status::Ready);
    run(alice.device.create(&alice.key, "First")).unwrap();
    assert_eq!(device_ids(&mut alice), ["first"]);
}

#[test]
fn removed_device_decrypts_nothing_new_and_the_others_everything() {
    let (server, mut alice, mut bob) = pair();
    let mut phone = bob.add_device("phone");
    let mut stolen = bob.add_device("stolen");
    let before = alice.send(&peer("BOB"), "before");
    let from_stolen = stolen.send(&peer("ALICE"), "mine");
    for device in [&mut bob, &mut phone, &mut stolen] {
        assert_eq!(device.receive(&peer("ALICE"), &before), Ok("before".into()));
    }
    let old_record = server.data().keys["BOB"]["records"].clone();

    assert_eq!(failure(bob.remove_device("first")), "currentDevice");
    assert_eq!(failure(bob.remove_device("other")), "unknownDevice");
    server.data().lose = Some("putKeys");
    assert_eq!(failure(bob.remove_device("stolen")), "host");
    bob.remove_device("stolen").unwrap();
    assert_eq!(server.take_requests().last().unwrap(), "removeDevice");
    assert_eq!(device_ids(&mut bob), ["first", "phone"]);

    let after = [
        alice.send(&peer("BOB"), "after"),
        phone.send(&peer("ALICE"), "after"),
    ];
    // The stolen device gets the new vault and grants, and is not told of its removal.
    server.lie("keys", move |response| response["records"] = old_record.clone());
    for message in &after {
        assert_eq!(
            stolen.receive(&peer("ALICE"), message),
            Err(Unreadable::DeviceNotReady)
        );
    }
    server.stop_lying();
    assert_eq!(status(&mut stolen), Status::Removed);
    for message in &after {
        assert_eq!(
            stolen.receive(&peer("ALICE"), message),
            Err(Unreadable::DeviceNotReady)
        );
        assert_eq!(bob.receive(&peer("ALICE"), message), Ok("after".into()));
        assert_eq!(phone.receive(&peer("ALICE"), message), Ok("after".into()));
    }
    assert_eq!(
        bob.add_device("new").look_up(&peer("ALICE"), &before),
        Ok("before".into())
    );
    assert_eq!(
        alice.receive(&peer("BOB"), &from_stolen),
        Ok("mine (retired)".into())
    );
    assert_eq!(
        alice.look_up(&peer("BOB"), &from_stolen),
        Ok("mine (retired)".into())
    );

    run(stolen.device.add_device(&bob.key, "Found")).unwrap();
    assert_eq!(
        alice.receive(&peer("BOB"), &stolen.send(&peer("ALICE"), "back")),
        Ok("back".into())
    );
}

#[test]
fn ninth_device_replaces_the_oldest_and_a_reinstalled_one_its_predecessor() {
    let mut first = User::new(&Server::default(), "ALICE");
    let mut devices: Vec<User> = (2..=9)
        .map(|number| first.add_device(&number.to_string()))
        .collect();
    assert_eq!(status(&mut first), Status::Removed);
    assert_eq!(
        device_ids(&mut first.add_device("5")),
        ["2", "3", "4", "6", "7", "8", "9", "5"]
    );
    assert_eq!(status(&mut devices[3]), Status::Removed);

    let logins = ["2", "3", "4", "7", "9", "5", "10"].map(|id| serde_json::json!({"id": id}));
    let server = first.device.host().server.clone();
    server.lie("devices", move |response| {
        response["devices"] = logins.to_vec().into()
    });
    assert_eq!(
        device_ids(&mut first.add_device("10")),
        ["2", "3", "4", "7", "8", "9", "5", "10"],
        "a logged-out device goes first"
    );
}

#[test]
fn verification_and_acceptance_reach_the_other_devices() {
    let (server, mut alice, mut bob) = pair();
    let mut phone = alice.add_device("phone");
    assert_eq!(run(alice.device.contact("CAROL")).unwrap(), None);
    assert_eq!(trust(&mut alice, "BOB"), Trust::Unverified);
    assert_eq!(
        failure(run(alice.device.verify("BOB", &alice.key.fingerprint()))),
        "fingerprintMismatch"
    );
    run(alice
        .device
        .verify("BOB", &bob.key.fingerprint().replace(' ', "")))
    .unwrap();
    status(&mut phone);
    let old = bob.send(&peer("ALICE"), "old");
    assert!(matches!(
        phone.decrypt(&peer("BOB"), &old, true),
        Decrypted::Content { verified: true, .. }
    ));

    let mut reset = User::reset(&server, "BOB");
    assert_eq!(status(&mut bob), Status::NeedsRecoveryKey);
    assert_eq!(reset.look_up(&peer("ALICE"), &old), Err(Unreadable::NoKey));
    assert_eq!(trust(&mut phone, "BOB"), Trust::Changed);
    alice.accept(&reset);
    assert_eq!(
        reset.receive(&peer("ALICE"), &phone.send(&peer("BOB"), "new")),
        Ok("new".into())
    );
    assert_eq!(trust(&mut phone, "BOB"), Trust::Unverified);
    assert_eq!(phone.look_up(&peer("BOB"), &old), Ok("old (retired)".into()));

    // An old device brings its readers into the new identity.
    run(bob.device.add_device(&reset.key, "First")).unwrap();
    assert_eq!(reset.look_up(&peer("ALICE"), &old), Ok("old (retired)".into()));
}

#[test]
fn history_of_a_deleted_account_stays_readable() {
    let (server, mut alice, mut bob) = pair();
    let message = alice.send(&peer("BOB"), "bye");
    server.data().keys.remove("ALICE");
    assert_eq!(bob.look_up(&peer("ALICE"), &message), Ok("bye".into()));
    assert_eq!(bob.send_failure(&peer("ALICE")), "peerNotSetUp");
}

#[test]
fn import_keeps_the_fingerprint_and_the_pins_and_is_repeatable() {
    let (_, mut alice, bob) = pair();
    run(alice.device.verify("BOB", &bob.key.fingerprint())).unwrap();
    let exported = run(alice.device.export_identity()).unwrap().unwrap();
    assert!(!exported.contains("BOB\""));

    let other = Server::default();
    let mut moved = User::logged_in(&other, "ALICE2", State::new("first"), alice.key.clone());
    assert_eq!(run(moved.device.export_identity()).unwrap(), None);
    assert_eq!(
        failure(run(moved.device.import_identity(&bob.key, "", &exported))),
        "wrongRecoveryKey"
    );
    assert_eq!(
        failure(run(moved.device.import_identity(&alice.key, "", &exported[..99]))),
        "damagedExport"
    );
    for _ in 0..2 {
        run(moved.device.import_identity(&alice.key, "", &exported)).unwrap();
    }
    assert_eq!(device_ids(&mut moved), ["first"]);
    assert!(!moved.device.known_encrypted(&peer("BOB")));

    let mut impostor = User::new(&other, "BOB");
    assert_eq!(
        run(impostor.device.contact("ALICE2"))
            .unwrap()
            .unwrap()
            .fingerprint,
        alice.key.fingerprint()
    );
    assert_eq!(trust(&mut moved.add_device("phone"), "BOB"), Trust::Changed);
    assert_eq!(
        failure(run(impostor.device.import_identity(&alice.key, "", &exported))),
        "alreadySetUp"
    );
}

/// Returns Alice, Bob's two own devices and his two stolen ones, after each own one has removed a stolen one
/// in another data centre. The first removal has lost, and Alice has sent the message in its data centre.
fn concurrent_removals() -> (Server, User, [User; 2], [User; 2], Incoming) {
    let (server, mut alice, mut east) = pair();
    let [mut west, lost, won] = ["west", "lost", "won"].map(|id| east.add_device(id));
    let before = server.data().keys["BOB"].clone();
    east.remove_device("lost").unwrap();
    let during = alice.send(&peer("BOB"), "during");
    server.data().keys.insert("BOB".into(), before);
    west.remove_device("won").unwrap();
    (server, alice, [east, west], [lost, won], during)
}

fn assert_both_removed(alice: &mut User, own: &mut [User; 2], stolen: &mut [User; 2], during: &Incoming) {
    let after = alice.send(&peer("BOB"), "after");
    for device in own.iter_mut() {
        assert_eq!(device_ids(device), ["first", "west"]);
        status(device);
    }
    for (message, text) in [(during, "during"), (&after, "after")] {
        for device in own.iter_mut() {
            assert_eq!(device.look_up(&peer("ALICE"), message), Ok(text.into()));
        }
    }
    for device in stolen {
        assert_eq!(
            device.look_up(&peer("ALICE"), &after),
            Err(Unreadable::DeviceNotReady)
        );
    }
}

#[test]
fn removal_that_lost_to_a_concurrent_one_is_repeated() {
    // The second time, only the winning device still holds the recovery key.
    for restarts in [false, true] {
        let (_, mut alice, mut own, mut stolen, during) = concurrent_removals();
        assert_eq!(alice.send_failure(&peer("BOB")), "removalLost");
        if restarts {
            own[0].restart();
        }
        assert_eq!(status(&mut own[0]) == Status::Ready, !restarts);
        assert_eq!(status(&mut own[1]), Status::Ready);
        assert_both_removed(&mut alice, &mut own, &mut stolen, &during);
    }
}

#[test]
fn lost_removal_stops_every_device_until_the_recovery_key_is_entered() {
    let (server, mut alice, mut own, mut stolen, during) = concurrent_removals();
    server.data().now_ms += 3_600_000;
    for device in &mut own {
        assert_eq!(status(device), Status::NeedsRecoveryKey);
        assert_eq!(device.send_failure(&peer("ALICE")), "removalLost");
    }
    assert_eq!(
        stolen[0].look_up(&peer("ALICE"), &during),
        Err(Unreadable::DeviceNotReady)
    );

    let west = &mut own[1];
    run(west.device.add_device(&west.key, "")).unwrap();
    assert_both_removed(&mut alice, &mut own, &mut stolen, &during);
}
