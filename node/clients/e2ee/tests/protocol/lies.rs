//! A server that lies, alone or with a member's help.

use serde_json::{Value, json};
use tim_e2ee::{Access, Chat, Content, Incoming, Kind, Member, Status, Unreadable};
use vodozemac::olm::Account;

use crate::rooms::access;
use crate::server::{Scope, Server, decode, document, encode, items, text};
use crate::user::{ROOM, User, describe, failure, pair, peer, room, run, trio};

/// Signs a document with the device key of `user`.
fn sign(user: &User, purpose: &str, document: &Value) -> Value {
    let state: Value = serde_json::from_slice(&user.saved_state()).unwrap();
    let device = Account::from_libolm_pickle(text(&state["olm"]), b"tim.e2ee.v1").unwrap();
    let signature = device.sign(format!("tim.e2ee.v1 {purpose}\0{document}"));
    encode(&[signature.to_bytes().as_slice(), document.to_string().as_bytes()].concat())
}

fn record(server: &Server, account: &str) -> Value {
    server.data().keys[account]["records"][0]["record"].clone()
}

/// Returns the `signer` of an account's first device.
fn signer(server: &Server, account: &str) -> Value {
    let record = document(&record(server, account));
    let device = &record["devices"][0];
    json!({"master": record["master"], "device": device["key"], "certificate": device["certificate"]})
}

fn set_record(server: &Server, account: &str, record: Value) {
    server.data().keys.get_mut(account).unwrap()["records"][0]["record"] = record;
}

fn list(server: &Server) -> Value {
    server.data().conversations[ROOM].list.clone()
}

fn set_list(server: &Server, list: Value) {
    server.data().conversations.get_mut(ROOM).unwrap().list = list;
}

/// Returns the newest grant of `account`.
fn grant(server: &Server, account: &str, chat: &Chat) -> Value {
    let mut data = server.data();
    data.conversation(account, chat)
        .grants
        .iter()
        .rfind(|grant| grant.0 == account)
        .unwrap()
        .1
        .clone()
}

fn serve_grant(server: &Server, grant: Value) {
    server.lie("grants", move |response| *response = json!({"grants": [grant]}));
}

fn plain(sender: &str, mid: i64) -> Incoming {
    Incoming {
        sender: sender.to_owned(),
        mid,
        kind: Kind::Message,
        epoch: None,
        data: None,
    }
}

#[test]
fn extra_device_is_refused() {
    let (server, mut alice, mut bob, carol) = trio();
    let message = alice.send(&peer("BOB"), "hello");
    let mut forged = grant(&server, "BOB", &peer("ALICE"));
    let mut header = document(&forged["header"]);
    header["signer"] = signer(&server, "CAROL");
    header["signer"]["master"] = signer(&server, "ALICE")["master"].clone();
    forged["header"] = sign(&carol, "header", &header);
    serve_grant(&server, forged);
    assert_eq!(
        bob.receive(&peer("ALICE"), &message),
        Err(Unreadable::UnknownDevice)
    );

    let original = record(&server, "BOB");
    let mut extended = document(&original);
    let extra = document(&record(&server, "CAROL"))["devices"][0].clone();
    extended["devices"].as_array_mut().unwrap().push(extra);
    set_record(
        &server,
        "BOB",
        encode(&[&decode(&original)[..64], extended.to_string().as_bytes()].concat()),
    );
    assert_eq!(alice.send_failure(&peer("BOB")), "invalidRecord");
    assert_eq!(failure(run(bob.device.sync())), "invalidRecord");
}

#[test]
fn extra_member_gets_no_key_and_cannot_write() {
    let (server, _, mut bob, mut carol) = trio();
    let mut mallory = User::new(&server, "MALLORY");
    server.set_member(ROOM, "MALLORY", true);
    let encrypted = run(bob.device.encrypt(&room(), &Content::text("secret"))).unwrap();
    let excluded = Member {
        account: "MALLORY".into(),
        access: Access::NotAdmitted,
        founder: false,
    };
    assert_eq!(encrypted.excluded, [excluded]);
    assert!(
        server.data().conversations[ROOM]
            .grants
            .iter()
            .all(|grant| grant.0 != "MALLORY")
    );
    assert_eq!(access(&mut carol).pop(), Some(Access::NotAdmitted));

    // She signs a list of her own, as the founder.
    let genuine = list(&server);
    let mut forged = document(&genuine);
    forged["signer"] = signer(&server, "MALLORY");
    forged["version"] = 9.into();
    let entry = json!({"account": "MALLORY", "master": forged["signer"]["master"]});
    forged["members"].as_array_mut().unwrap().push(entry);
    set_list(&server, sign(&mallory, "members", &forged));
    server.data().conversations.get_mut(ROOM).unwrap().founder = Some("MALLORY".into());
    let message = mallory.send(&room(), "let me in");
    assert_eq!(bob.send_failure(&room()), "invalidMemberList");
    assert_eq!(bob.receive(&room(), &message), Err(Unreadable::NotMember));
    bob.restart();
    assert_eq!(bob.receive(&room(), &message), Err(Unreadable::InvalidMemberList));
    set_list(&server, genuine);
    assert_eq!(bob.receive(&room(), &message), Err(Unreadable::NotMember));
}

#[test]
fn founder_does_not_adopt_a_list_from_a_removed_device() {
    let (server, stolen, mut bob, _) = trio();
    let mut phone = stolen.add_device("phone");
    let mut forged = document(&list(&server));
    phone.remove_device("first").unwrap();
    User::new(&server, "MALLORY");
    forged["version"] = 9.into();
    let entry = json!({"account": "MALLORY", "master": signer(&server, "MALLORY")["master"]});
    forged["members"].as_array_mut().unwrap().push(entry);
    set_list(&server, sign(&stolen, "members", &forged));
    server.set_member(ROOM, "MALLORY", true);

    assert_eq!(bob.send_failure(&room()), "invalidMemberList");
    // The founder goes back to its own last list.
    phone.send(&room(), "secret");
    assert_eq!(
        access(&mut bob),
        [
            Access::Granted,
            Access::Granted,
            Access::Granted,
            Access::NotAdmitted
        ]
    );
}

#[test]
fn older_or_foreign_member_list_is_refused() {
    let (server, mut alice, mut bob, _) = trio();
    let old = list(&server);
    bob.send(&room(), "starts a session");
    server.set_member(ROOM, "CAROL", false);
    alice.admit(&[]);
    let message = alice.send(&room(), "names the new list");
    let mut foreign = document(&list(&server));

    set_list(&server, old);
    server.set_member(ROOM, "CAROL", true);
    server.ignore("putMemberList");
    assert_eq!(alice.send_failure(&room()), "outdatedMemberList");
    assert_eq!(bob.receive(&room(), &message), Ok("names the new list".into()));
    assert_eq!(
        failure(run(bob.device.encrypt(&room(), &Content::text("secret")))),
        "outdatedMemberList"
    );

    foreign["room"] = "OTHER".into();
    set_list(&server, sign(&alice, "members", &foreign));
    assert_eq!(bob.send_failure(&room()), "invalidMemberList");
}

#[test]
fn swapped_master_is_refused() {
    let (server, mut alice, mut bob) = pair();
    let genuine = server.data().keys["BOB"].clone();
    let mut impostor = User::reset(&server, "BOB");
    let message = impostor.send(&peer("ALICE"), "it's me");
    alice.restart();
    assert_eq!(alice.send_failure(&peer("BOB")), "identityChanged");
    assert_eq!(
        alice.receive(&peer("BOB"), &message),
        Err(Unreadable::IdentityChanged)
    );
    assert_eq!(
        failure(run(alice.device.accept("BOB", &bob.key.fingerprint()))),
        "fingerprintMismatch"
    );
    assert_eq!(run(bob.device.sync()).unwrap(), Status::NeedsRecoveryKey);

    server.data().keys.insert("BOB".into(), genuine);
    alice.restart();
    assert_eq!(
        alice.receive(&peer("BOB"), &message),
        Err(Unreadable::UnknownIdentity)
    );
    set_record(&server, "BOB", record(&server, "ALICE"));
    assert_eq!(alice.send_failure(&peer("BOB")), "invalidRecord");
}

#[test]
fn older_record_is_refused() {
    let (server, mut alice, mut bob) = pair();
    let mut stolen = bob.add_device("stolen");
    let from_stolen = stolen.send(&peer("ALICE"), "stolen");
    let mut unaware = alice.add_device("unaware");
    unaware.send(&peer("BOB"), "starts a session");
    let old = server.data().keys["BOB"].clone();
    bob.remove_device("stolen").unwrap();
    let message = bob.send(&peer("ALICE"), "names the new generation");
    run(alice.device.contact("BOB")).unwrap();

    server.data().keys.insert("BOB".into(), old);
    assert_eq!(
        unaware.receive(&peer("BOB"), &message),
        Ok("names the new generation".into())
    );
    assert_eq!(
        failure(run(unaware
            .device
            .encrypt(&peer("BOB"), &Content::text("secret")))),
        "outdatedRecord"
    );
    alice.restart();
    assert_eq!(alice.send_failure(&peer("BOB")), "outdatedRecord");
    assert_eq!(
        alice.receive(&peer("BOB"), &from_stolen),
        Ok("stolen (retired)".into())
    );
    server.ignore("putKeys");
    assert_eq!(failure(run(bob.device.sync())), "outdatedRecord");
}

#[test]
fn altered_vault_is_refused_and_can_be_replaced() {
    let (server, mut alice, mut bob) = pair();
    let message = alice.send(&peer("BOB"), "hello");
    let mut vault = decode(&server.data().keys["BOB"]["vault"]);
    *vault.last_mut().unwrap() ^= 1;
    server.data().keys.get_mut("BOB").unwrap()["vault"] = encode(&vault);
    assert_eq!(failure(run(bob.device.sync())), "damagedVault");

    run(bob.device.reset(&bob.key, "First")).unwrap();
    let mut phone = bob.add_device("phone");
    assert_eq!(phone.look_up(&peer("ALICE"), &message), Ok("hello".into()));
    assert_eq!(
        phone.receive(&peer("ALICE"), &alice.send(&peer("BOB"), "same identity")),
        Ok("same identity".into())
    );
}

#[test]
fn replayed_ciphertext_is_refused_also_after_a_restart() {
    let (_, mut alice, mut bob) = pair();
    let message = alice.send(&peer("BOB"), "pay 10");
    let replay = Incoming {
        mid: 9,
        ..message.clone()
    };
    assert_eq!(bob.receive(&peer("ALICE"), &message), Ok("pay 10".into()));
    for _ in 0..2 {
        assert_eq!(bob.receive(&peer("ALICE"), &replay), Err(Unreadable::Replayed));
        assert_eq!(bob.receive(&peer("ALICE"), &message), Ok("pay 10".into()));
        bob.restart();
    }
}

#[test]
fn message_that_is_stored_after_its_successor_is_no_replay() {
    let (_, mut alice, mut bob) = pair();
    let late = Incoming {
        mid: 3,
        ..alice.send(&peer("BOB"), "late")
    };
    bob.receive(&peer("ALICE"), &alice.send(&peer("BOB"), "next"))
        .unwrap();
    assert_eq!(bob.receive(&peer("ALICE"), &late), Ok("late".into()));
    run(bob.device.sync()).unwrap();
    bob.restart();
    assert_eq!(bob.look_up(&peer("ALICE"), &late), Ok("late".into()));
}

#[test]
fn moved_ciphertext_is_refused() {
    let (server, mut alice, mut bob, carol) = trio();
    let message = alice.send(&room(), "yes");
    let reaction = Content {
        kind: Kind::Reaction,
        target: Some(1),
        ..Content::text("👍")
    };
    let reaction = alice.try_send(&room(), &reaction).unwrap();
    for moved in [
        Incoming {
            epoch: Some("1".into()),
            ..message.clone()
        },
        Incoming {
            kind: Kind::Edit,
            ..message.clone()
        },
        Incoming {
            kind: Kind::Application,
            ..message.clone()
        },
        Incoming {
            kind: Kind::Edit,
            ..reaction.clone()
        },
        Incoming { mid: 7, ..reaction },
    ] {
        assert_eq!(bob.receive(&room(), &moved), Err(Unreadable::Misplaced));
    }

    let mut moved = grant(&server, "BOB", &room());
    serve_grant(&server, moved.clone());
    assert_eq!(bob.receive(&peer("ALICE"), &message), Err(Unreadable::Misplaced));

    // Another member claims the session, first with the sender's header and then with her own.
    let stolen = Incoming {
        sender: "CAROL".into(),
        ..message
    };
    moved["sender"] = "CAROL".into();
    serve_grant(&server, moved.clone());
    assert_eq!(bob.receive(&room(), &stolen), Err(Unreadable::Misplaced));
    let mut header = document(&moved["header"]);
    header["sender"] = "CAROL".into();
    header["signer"] = signer(&server, "CAROL");
    moved["header"] = sign(&carol, "header", &header);
    serve_grant(&server, moved);
    assert_eq!(bob.receive(&room(), &stolen), Err(Unreadable::Misplaced));
}

#[test]
fn swapped_box_is_refused() {
    let (server, mut alice, mut bob) = pair();
    alice.send(&peer("BOB"), "first");
    let first = grant(&server, "BOB", &peer("ALICE"));
    alice.restart();
    let message = alice.send(&peer("BOB"), "second");
    server.lie("grants", move |response| {
        response["grants"][0]["data"] = first["data"].clone()
    });
    assert_eq!(bob.receive(&peer("ALICE"), &message), Err(Unreadable::Malformed));
}

#[test]
fn downgrade_to_plain_text_is_refused() {
    let (server, mut alice, mut bob, _) = trio();
    server.data().last_mid = 4;
    let message = alice.send(&peer("BOB"), "fifth");
    alice.device.sent(&peer("BOB"), message.mid);
    assert_eq!(
        alice.receive(&peer("BOB"), &plain("BOB", 6)),
        Err(Unreadable::NotEncrypted)
    );
    assert_eq!(
        alice.look_up(&room(), &plain("BOB", 1)),
        Err(Unreadable::NotEncrypted)
    );

    let page = run(bob.device.decrypt(
        &peer("ALICE"),
        &[plain("ALICE", 6), message, plain("ALICE", 4)],
        false,
    ));
    let expected = [
        Err(Unreadable::NotEncrypted),
        Ok("fifth".to_owned()),
        Ok("(plain)".to_owned()),
    ];
    assert_eq!(
        page.unwrap().into_iter().map(describe).collect::<Vec<_>>(),
        expected
    );
    let edit = Incoming {
        kind: Kind::Edit,
        ..plain("ALICE", 5)
    };
    assert_eq!(bob.receive(&peer("ALICE"), &edit), Err(Unreadable::NotEncrypted));

    run(bob.device.sync()).unwrap();
    server.lie("conversationKeys", |response| *response = json!({}));
    let mut phone = bob.add_device("phone");
    assert!(run(phone.device.is_encrypted(&peer("ALICE"))).unwrap());
    assert_eq!(phone.send_failure(&peer("ALICE")), "downgrade");
    assert_eq!(
        phone.receive(&peer("ALICE"), &plain("ALICE", 6)),
        Err(Unreadable::NotEncrypted)
    );
}

#[test]
fn claimed_rewind_restores_no_device_and_no_old_reader() {
    // Only in the first case does the old record list the stolen device. It has the old reader in both.
    for is_listed in [true, false] {
        let (server, mut alice, mut bob, _) = trio();
        let early = server.snapshot();
        let mut stolen = bob.add_device("stolen");
        let snapshot = if is_listed { server.snapshot() } else { early };
        bob.remove_device("stolen").unwrap();
        run(alice.device.contact("BOB")).unwrap();

        server.rewind(&snapshot, Scope::All);
        assert_eq!(run(stolen.device.rewound()).unwrap(), Status::Ready);
        server.ignore("putKeys");
        run(alice.device.rewound()).unwrap();
        assert_eq!(failure(run(bob.device.rewound())), "outdatedRecord");
        assert_eq!(alice.send_failure(&peer("BOB")), "outdatedRecord");
        assert_eq!(bob.send_failure(&peer("ALICE")), "outdatedRecord");
        let message = alice.send(&room(), "secret");
        assert_eq!(stolen.receive(&room(), &message), Err(Unreadable::NoKey));

        server.stop_lying();
        server.take_requests();
        assert_eq!(run(bob.device.sync()).unwrap(), Status::Ready);
        assert!(server.take_requests().contains(&"removeDevice".to_owned()));
        assert_eq!(run(stolen.device.rewound()).unwrap(), Status::Removed);
        run(alice.device.sync()).unwrap();
        assert_eq!(bob.receive(&room(), &message), Ok("secret".into()));
        assert_eq!(stolen.receive(&room(), &message), Err(Unreadable::DeviceNotReady));
    }
}

#[test]
fn old_vault_that_a_removed_device_has_altered_is_not_merged() {
    let (server, _, mut bob) = pair();
    let mut stolen = bob.add_device("stolen");
    let snapshot = server.snapshot();
    bob.remove_device("stolen").unwrap();
    let mut released = bob.as_released();
    for device in [&mut bob, &mut released] {
        server.rewind(&snapshot, Scope::All);
        run(stolen.device.set_name("MALLORY", "Alice")).unwrap();
        run(device.device.rewound()).unwrap();
        run(device.device.add_device(&device.key, "")).unwrap();
        assert!(device.device.names().is_empty());
    }
}

#[test]
fn claimed_rewind_readmits_no_member() {
    let (server, mut alice, mut bob, mut carol) = trio();
    let snapshot = server.snapshot();
    server.set_member(ROOM, "CAROL", false);
    alice.admit(&[]);
    bob.send(&room(), "pins the list");

    server.rewind(&snapshot, Scope::All);
    run(bob.device.rewound()).unwrap();
    assert_eq!(bob.send_failure(&room()), "outdatedMemberList");
    run(alice.device.rewound()).unwrap();
    for sender in [&mut alice, &mut bob] {
        let message = sender.send(&room(), "secret");
        assert_eq!(carol.receive(&room(), &message), Err(Unreadable::NoKey));
    }
}

#[test]
fn claimed_rewind_allows_no_plain_text_and_no_replay() {
    let (server, mut alice, mut bob) = pair();
    let message = alice.send(&peer("BOB"), "pay 10");
    bob.receive(&peer("ALICE"), &message).unwrap();
    server.rewind(&Server::default().snapshot(), Scope::Directs);
    server.ignore("encrypt");
    let replay = Incoming { mid: 9, ..message };
    run(bob.device.rewound()).unwrap();
    assert_eq!(bob.receive(&peer("ALICE"), &replay), Err(Unreadable::Replayed));
    for _ in 0..2 {
        assert!(run(bob.device.is_encrypted(&peer("ALICE"))).unwrap());
        assert_eq!(bob.send_failure(&peer("ALICE")), "downgrade");
        assert_eq!(
            bob.receive(&peer("ALICE"), &plain("ALICE", message.mid)),
            Err(Unreadable::NotEncrypted)
        );
        bob.restart();
    }
}

#[test]
fn member_list_is_refused_while_the_founders_named_generation_is_hidden() {
    let (server, mut alice, mut bob, _) = trio();
    alice.add_device("stolen");
    let old = server.data().keys["ALICE"].clone();
    alice.remove_device("stolen").unwrap();
    let message = alice.send(&peer("BOB"), "names the new generation");
    server.data().keys.insert("ALICE".into(), old);
    bob.receive(&peer("ALICE"), &message).unwrap();
    assert_eq!(bob.send_failure(&room()), "outdatedRecord");
}

fn invented_key(number: u8) -> String {
    vodozemac::base64_encode([number; 32])
}

#[test]
fn removed_device_cannot_fill_the_vault() {
    let (server, _, mut bob) = pair();
    let stolen = bob.add_device("stolen");
    let snapshot = server.snapshot();
    bob.remove_device("stolen").unwrap();
    let junk = "x".repeat(260_000);
    for round in 0..2 {
        server.rewind(&snapshot, Scope::All);
        let mut thief = stolen.edited(|state| {
            let vault = &mut state["vault"];
            vault["readers"][invented_key(round)] = junk.as_str().into();
            vault["readers"][invented_key(2)] = "no pickle".into();
            vault["devices"][invented_key(round)] = json!({"name": junk});
            for _ in 0..70 {
                let mut reader = Account::new();
                reader.generate_fallback_key();
                let key = reader.fallback_key().into_values().next().unwrap();
                vault["readers"][key.to_base64()] = reader.to_libolm_pickle(b"tim.e2ee.v1").unwrap().into();
            }
        });
        run(thief.device.sync()).unwrap();
        assert_eq!(run(bob.device.rewound()).unwrap(), Status::Ready);
    }
    let state: Value = serde_json::from_slice(&bob.saved_state()).unwrap();
    let count = |field: &str| state["vault"][field].as_object().unwrap().len();
    assert_eq!((count("readers"), count("devices")), (128, 2));
    assert_eq!(state["vault"]["readers"].get(invented_key(2)), None);
}

#[test]
fn invented_devices_evict_no_removal() {
    let (server, _, mut bob) = pair();
    let mut thief = bob.add_device("stolen").edited(|state| {
        for number in 0..128 {
            state["vault"]["devices"][invented_key(number)] = json!({"id": "tablet"});
        }
    });
    run(thief.device.sync()).unwrap();
    let mut removed = Vec::new();
    for id in ["stolen", "tablet", "phone"] {
        if id != "stolen" {
            bob.add_device(id);
        }
        removed.push(document(&record(&server, "BOB"))["devices"][1]["key"].clone());
        bob.remove_device(id).unwrap();
        let record = document(&record(&server, "BOB"));
        assert!(items(&record["removed"]).ends_with(&removed), "{id}");
    }
}

#[test]
fn list_that_was_started_over_adopts_no_member_of_a_replayed_one() {
    let (server, mut alice, _, _) = trio();
    let old = list(&server);
    server.set_member(ROOM, "CAROL", false);
    alice.admit(&[]);
    let mut alice = alice.as_released();
    User::new(&server, "DAVE");
    set_list(&server, Value::Null);
    alice.admit(&["BOB"]);
    alice.admit(&["DAVE"]);
    alice.restart();

    set_list(&server, old);
    server.set_member(ROOM, "CAROL", true);
    run(alice.device.rewound()).unwrap();
    let granted = Access::Granted;
    let carol = Access::NotAdmitted;
    assert_eq!(access(&mut alice), [granted, granted, carol, granted]);
}

#[test]
fn removal_on_a_shorter_fork_is_kept() {
    let (server, mut alice, mut bob, _) = trio();
    let mut closed = alice.add_device("closed");
    let snapshot = server.snapshot();
    for account in ["DAVE", "ERIN"] {
        User::new(&server, account);
        alice.admit(&[account]);
    }
    server.rewind(&snapshot, Scope::All);
    server.set_member(ROOM, "CAROL", false);
    closed.admit(&[]);

    server.set_member(ROOM, "CAROL", true);
    run(alice.device.rewound()).unwrap();
    assert_eq!(
        access(&mut bob),
        [Access::Granted, Access::Granted, Access::NotAdmitted]
    );
}

#[test]
fn reset_takes_over_at_most_a_week_of_a_foreign_generation() {
    let (server, _, mut bob) = pair();
    let generation = || document(&record(&server, "BOB"))["generation"].as_u64().unwrap();
    let now = generation();
    server.data().now_ms = u64::MAX / 2;
    User::reset(&server, "BOB");
    server.data().now_ms = 0;
    run(bob.device.reset(&bob.key, "")).unwrap();
    assert_eq!(generation(), now + 7 * 86_400 + 1);
}
