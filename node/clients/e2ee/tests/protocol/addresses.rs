//! Devices of addresses, whose account ID is their master key.

use serde_json::Value;
use tim_e2ee::network::{is_address, parse_address};
use tim_e2ee::{Chat, Incoming, Kind, RecoveryKey, State, Status, Trust, Unreadable};
use vodozemac::Ed25519SecretKey;

use crate::server::{Server, decode, encode};
use crate::user::{User, failure, peer, run};

pub(crate) fn address_user(server: &Server) -> (User, String) {
    let key = RecoveryKey::generate();
    let address = key.address();
    let mut user = User::logged_in(server, &address, State::new("first"), key);
    run(user.device.set_up_address(&user.key, "First")).unwrap();
    (user, address)
}

#[test]
fn address_has_one_spelling_and_is_found_in_an_invitation() {
    let address = RecoveryKey::generate().address();
    assert_eq!(
        parse_address(&format!("tim:{address}?via=ID@host:1")),
        Some(address.as_str())
    );
    let padded = format!("{}b", &address[..55]);
    for text in [&address[..55], &address.to_uppercase(), &padded, "alice"] {
        assert!(!is_address(text), "{text}");
    }
}

#[test]
fn first_contact_is_verified_and_cannot_be_impersonated_or_downgraded() {
    let server = Server::default();
    let (mut alice, a) = address_user(&server);
    let (mut bob, b) = address_user(&server);
    let plain = Incoming {
        sender: b.clone(),
        mid: 1,
        kind: Kind::Message,
        epoch: None,
        data: None,
    };
    assert_eq!(alice.receive(&peer(&b), &plain), Err(Unreadable::NotEncrypted));

    // The server replaces the master in Bob's record, and signs the result with it.
    let honest = server.data().keys[&b].clone();
    let forger = Ed25519SecretKey::from_slice(&[1; 32]);
    let mut record: Value = serde_json::from_slice(&decode(&honest["records"][0]["record"])[64..]).unwrap();
    record["master"] = forger.public_key().to_base64().into();
    let signature = forger.sign(format!("tim.e2ee.v1 record\0{record}").as_bytes());
    let mut forged = honest.clone();
    forged["records"][0]["record"] =
        encode(&[&signature.to_bytes()[..], record.to_string().as_bytes()].concat());
    server.data().keys.insert(b.clone(), forged);
    assert_eq!(failure(run(alice.device.contact(&b))), "invalidRecord");

    server.data().keys.insert(b.clone(), honest);
    assert_eq!(
        run(alice.device.contact(&b)).unwrap().unwrap().trust,
        Trust::Verified
    );
    assert_eq!(
        failure(run(bob.device.reset(&alice.key, "Other"))),
        "wrongRecoveryKey"
    );

    // The server names Bob as the founder of a room with Alice's ID.
    let room = Chat::Room(format!("{a}abcdefgh"));
    assert_eq!(failure(run(bob.device.enable(&room))), "notFounder");
}

#[test]
fn export_restores_history_on_a_host_without_keys() {
    let server = Server::default();
    let (mut alice, a) = address_user(&server);
    let (mut bob, b) = address_user(&server);
    run(bob.device.enable(&peer(&a))).unwrap();
    let message = bob.send(&peer(&a), "before the move");
    let exported = run(alice.device.export_identity()).unwrap().unwrap();
    server.data().keys.remove(&a);

    let mut state = State::new("new");
    assert_eq!(failure(state.restore(&bob.key, &exported)), "wrongRecoveryKey");
    let mut local = User::logged_in(&server, "ALICE", State::new("local"), alice.key.clone());
    run(local.device.create(&local.key, "Local")).unwrap();
    let of_local = run(local.device.export_identity()).unwrap().unwrap();
    assert_eq!(failure(state.restore(&alice.key, &of_local)), "localExport");
    assert!(!state.has_readers());

    state.restore(&alice.key, &exported).unwrap();
    let mut moved = User::logged_in(&server, &a, state, alice.key);
    run(moved.device.set_up_address(&moved.key, "New")).unwrap();
    assert_eq!(
        moved.look_up(&peer(&b), &message).as_deref(),
        Ok("before the move")
    );
    let reply = moved.send(&peer(&b), "after it");
    assert_eq!(bob.receive(&peer(&a), &reply).as_deref(), Ok("after it"));
}

#[test]
fn device_of_a_provisional_host_keeps_the_keys_of_the_earlier_host() {
    let server = Server::default();
    let (alice, a) = address_user(&server);
    let (mut bob, b) = address_user(&server);
    run(bob.device.enable(&peer(&a))).unwrap();
    let early = bob.send(&peer(&a), "to the first host");
    let at_first_host = server.data().keys.remove(&a).unwrap();

    server.data().now_ms += 86_400_000;
    let mut new = User::logged_in(&server, &a, State::new("new"), alice.key);
    run(new.device.set_up_address(&new.key, "New")).unwrap();
    server.data().keys.insert(a.clone(), at_first_host.clone());

    assert_eq!(run(new.device.sync()).unwrap(), Status::NeedsRecoveryKey);
    assert_eq!(server.data().keys[&a], at_first_host);
    run(new.device.set_up_address(&new.key, "New")).unwrap();
    assert_eq!(run(new.device.sync()).unwrap(), Status::Ready);
    assert_eq!(new.look_up(&peer(&b), &early).as_deref(), Ok("to the first host"));
    let reply = new.send(&peer(&b), "back again");
    assert_eq!(bob.receive(&peer(&a), &reply).as_deref(), Ok("back again"));
}
