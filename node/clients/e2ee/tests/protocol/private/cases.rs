//! Refusals, limits and hostile input, which random histories do not reach.

use std::sync::atomic::Ordering;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead as _, KeyInit as _, Payload};
use rand_voprf::RngCore as _;
use serde_json::{Value, json};
use tim_e2ee::private::{ContactState, inspect, is_invitation};
use tim_e2ee::{RecoveryKey, State};
use vodozemac::olm::{Account, SessionConfig};
use vodozemac::{Curve25519PublicKey, base64_decode};

use super::mailboxes::{DAY_MS, Random};
use super::phone::{Network, Pair, Phone, URLS, pair};
use crate::server::{decode, encode, items, text};
use crate::user::{failure, run};

/// Changes a device's conversation, as a modified client could.
fn tamper(phone: &mut Phone, contact: &str, change: impl FnOnce(&mut Value)) {
    let mut state: Value = serde_json::from_str(&phone.saved_state()).unwrap();
    change(&mut state["private"]["conversations"][contact]);
    phone.restart_with(&state.to_string());
}

#[test]
fn chat_reports_events_and_makes_no_request_with_the_login() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let contact = alice.contact(&to_bob);
    assert_eq!(
        (contact.state, contact.name.as_str()),
        (ContactState::Active, "Bobby")
    );
    assert_eq!(contact.account.as_deref(), Some("BOB"));
    assert_eq!(contact.fingerprint, Some(bob.key.fingerprint()));
    assert_eq!(contact.url.as_deref(), Some(URLS[1]));
    alice.device.private_events();
    network.server.take_requests();

    let first = bob.send(&to_alice, "one");
    assert!(first.own && !first.pending);
    alice.work();
    let events = alice.device.private_events();
    let texts: Vec<_> = events
        .iter()
        .map(|event| Some(event.message.as_ref()?.text.as_str()))
        .collect();
    assert_eq!(texts, [None, Some("one")]);
    assert_eq!(alice.contact(&to_bob).unread, 1);
    alice.poll(&to_bob);
    assert_eq!(alice.device.private_events(), []);

    let reply = run(alice.device.private_send(&to_bob, "two", Some(&first.id))).unwrap();
    run(alice.device.private_react(&to_bob, &first.id, "+1")).unwrap();
    bob.poll(&to_alice);
    let page = bob.device.private_history(&to_alice, Some(&reply.id), 5).unwrap();
    assert_eq!(page.len(), 1);
    assert_eq!(page[0].contact_reaction.as_deref(), Some("+1"));
    let page = bob.device.private_history(&to_alice, None, 1).unwrap();
    assert_eq!(page[0].reply_to, Some(first.id.clone()));
    assert_eq!(
        failure(run(alice.device.private_edit(&to_bob, &first.id, "x"))),
        "unknownMessage"
    );
    assert_eq!(network.server.take_requests(), [""; 0]);

    network.advance(2 * DAY_MS);
    alice.work();
    assert!(network.server.take_requests().contains(&"putKeys".to_owned()));
}

#[test]
fn invitation_is_refused_with_its_cause() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_alice,
        invitation,
        ..
    } = pair();
    let mut carol = Phone::new(&network, "CAROL", 1);
    let mut refusal = |text: &str| failure(run(carol.device.private_accept(text, "")));
    assert_eq!(run(bob.device.private_accept(&invitation, "")).unwrap(), to_alice);
    assert_eq!(
        failure(run(alice.device.private_accept(&invitation, ""))),
        "ownInvitation"
    );
    assert_eq!(refusal(&invitation), "usedInvitation");
    assert_eq!(refusal(&invitation[..invitation.len() - 4]), "damagedInvitation");

    let withdrawn = run(alice.device.private_invite("")).unwrap();
    assert_eq!(
        failure(run(alice.device.private_send(&withdrawn.contact, "early", None))),
        "inactiveContact"
    );
    run(alice.device.private_block(&withdrawn.contact)).unwrap();
    assert_eq!(refusal(&withdrawn.text), "withdrawnInvitation");

    let expired = run(alice.device.private_invite("")).unwrap();
    network.advance(7 * DAY_MS + 1);
    assert_eq!(refusal(&expired.text), "expiredInvitation");
    assert_eq!(alice.contact(&expired.contact).state, ContactState::Expired);
    assert_eq!(carol.device.private_contacts(), []);
    let cluster = network.cluster(1);
    assert_eq!(
        cluster
            .mailboxes
            .values()
            .filter(|mailbox| !mailbox.deleted)
            .count(),
        1
    );
}

#[test]
fn altered_invitations_are_damaged() {
    let Pair {
        alice, invitation, ..
    } = pair();
    let wrapped = format!(" {}\r\n{}\n", &invitation[..70], &invitation[70..]);
    assert!(is_invitation(&wrapped));
    let inviter = inspect(&wrapped).unwrap();
    assert_eq!(
        (inviter.fingerprint, inviter.url.as_str()),
        (alice.key.fingerprint(), URLS[0])
    );

    let signed = BASE64_URL_SAFE_NO_PAD
        .decode(invitation.strip_prefix("tim-private:").unwrap())
        .unwrap();
    let mut random = Random(0);
    for round in 0..200 {
        let mut bytes = signed.clone();
        let index = random.below(bytes.len());
        match round % 3 {
            0 => bytes[index] ^= 1 << random.below(8),
            1 => bytes.truncate(index),
            _ => random.fill_bytes(&mut bytes[index.saturating_sub(16)..]),
        }
        let text = format!("tim-private:{}", BASE64_URL_SAFE_NO_PAD.encode(bytes));
        assert_eq!(failure(inspect(&text)), "damagedInvitation");
    }
}

#[test]
fn invitation_with_an_unsafe_url_or_a_false_address_is_damaged() {
    let Pair {
        alice, invitation, ..
    } = pair();
    let state: Value = serde_json::from_str(&alice.saved_state()).unwrap();
    let device = Account::from_libolm_pickle(text(&state["olm"]), b"tim.e2ee.v1").unwrap();
    let signed = BASE64_URL_SAFE_NO_PAD
        .decode(invitation.strip_prefix("tim-private:").unwrap())
        .unwrap();
    let inspect_with = |pointer: &str, value: &str| {
        let mut offer: Value = serde_json::from_slice(&signed[64..]).unwrap();
        *offer.pointer_mut(pointer).unwrap() = value.into();
        let signature = device.sign(format!("tim.e2ee.v1 invitation\0{offer}")).to_bytes();
        let signed = [signature.as_slice(), offer.to_string().as_bytes()].concat();
        inspect(&format!("tim-private:{}", BASE64_URL_SAFE_NO_PAD.encode(signed)))
    };
    inspect_with("/mailbox/url", "ws://[2001:db8::1]:5080/a/b").unwrap();
    inspect_with("/account", &alice.key.address()).unwrap();
    let long = format!("wss://{}.example", "a".repeat(200));
    for url in [
        "https://a.example",
        "wss://",
        "wss:///a",
        "wss://u@a.example",
        "wss://a.example?b",
        "wss://a.example/\r\n",
        &long,
    ] {
        assert_eq!(
            failure(inspect_with("/mailbox/url", url)),
            "damagedInvitation",
            "{url}"
        );
    }
    let other = RecoveryKey::generate().address();
    for account in [
        other.as_str(),
        &tim_address::to_checksummed(&[7; 32]),
        "A\u{1b}[2J",
    ] {
        assert_eq!(failure(inspect_with("/account", account)), "damagedInvitation");
    }
}

#[test]
fn second_guest_in_a_cut_off_data_centre_ends_the_contact() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        invitation,
    } = pair();
    bob.send(&to_alice, "from Bob");
    network.cluster(0).is_split = true;
    let mut carol = Phone::new(&network, "CAROL", 1);
    let contact = run(carol.device.private_accept(&invitation, "")).unwrap();
    carol.send(&contact, "from Carol");
    alice.poll(&to_bob);
    assert_eq!(alice.contact(&to_bob).state, ContactState::Ended);
    assert_eq!(alice.texts(&to_bob), ["from Bob"]);
    assert!(bob.send(&to_alice, "hello?").pending);
    assert_eq!(bob.contact(&to_alice).state, ContactState::Unreachable);
}

#[test]
fn late_card_of_another_identity_does_not_end_the_contact() {
    let mut it = pair();
    it.network.cluster(0).is_split = true;
    let mut carol = Phone::new(&it.network, "CAROL", 1);
    run(carol.device.private_accept(&it.invitation, "")).unwrap();
    it.network.advance(10 * DAY_MS);
    it.alice.poll(&it.to_bob);
    it.bob.send(&it.to_alice, "still here");
    it.alice.poll(&it.to_bob);
    assert_eq!(it.alice.texts(&it.to_bob), ["still here"]);
}

#[test]
fn invitation_survives_a_data_centre_that_lacks_its_mailbox() {
    let network = Network::new();
    let mut alice = Phone::new(&network, "ALICE", 0);
    let mut bob = Phone::new(&network, "BOB", 1);
    let invitation = run(alice.device.private_invite("")).unwrap();
    network.advance(2 * DAY_MS);
    let mailboxes = std::mem::take(&mut network.cluster(0).mailboxes);
    run(alice.device.private_poll(&invitation.contact)).ok();
    network.cluster(0).mailboxes = mailboxes;
    let contact = run(bob.device.private_accept(&invitation.text, "")).unwrap();
    bob.send(&contact, "hello");
    alice.poll(&invitation.contact);
    assert_eq!(alice.texts(&invitation.contact), ["hello"]);
}

#[test]
fn entries_have_three_sizes_and_a_limit() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    for length in [1, 250, 1_000, 12_000] {
        alice.send(&to_bob, &"x".repeat(length));
    }
    let mailbox = bob.contact(&to_alice).mailboxes.remove(0);
    let entries = network.cluster(1).mailboxes[&mailbox].entries.clone();
    let sizes: Vec<_> = entries.iter().map(|entry| decode(entry).len()).collect();
    assert_eq!(sizes, [1_024, 1_024, 4_096, 16_384]);
    bob.poll(&to_alice);
    assert_eq!(bob.texts(&to_alice)[3].len(), 12_000);
    for text in ["x".repeat(12_001), "\"".repeat(6_001)] {
        assert_eq!(
            failure(run(alice.device.private_send(&to_bob, &text, None))),
            "messageTooLong"
        );
    }
}

#[test]
fn queue_has_a_limit_and_a_queued_text_can_be_revoked() {
    let Pair {
        network,
        mut alice,
        to_bob,
        ..
    } = pair();
    network.cluster(1).is_down = true;
    let first = alice.send(&to_bob, "regret");
    assert!(first.pending);
    tamper(&mut alice, &to_bob, |conversation| {
        conversation["uncopied"] = json!(vec!["a"; 99])
    });
    assert_eq!(
        failure(run(alice.device.private_send(&to_bob, "more", None))),
        "queueFull"
    );
    assert!(
        run(alice.device.private_revoke(&to_bob, &first.id))
            .unwrap()
            .revoked
    );
    assert!(!alice.saved_state().contains("regret"));
}

#[test]
fn history_limit_evicts_from_the_largest_conversation_for_good() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    bob.send(&to_alice, "oldest");
    alice.poll(&to_bob);
    let quiet = run(alice.device.private_invite("")).unwrap().contact;
    let add = |conversation: &mut Value, order: u64| {
        let id = format!("b{order:015x}");
        conversation["history"]["items"][&id] = json!({"id": id, "order": order, "text": "x".repeat(12_000)});
    };
    tamper(&mut alice, &quiet, |conversation| add(conversation, 1));
    tamper(&mut alice, &to_bob, |conversation| {
        (0..350).for_each(|index| add(conversation, (1 << 50) + index))
    });
    let mailbox = alice.contact(&to_bob).mailboxes.remove(0);
    let page = {
        let cluster = network.cluster(0);
        let entry = json!({"position": "", "data": cluster.mailboxes[&mailbox].entries[1]});
        json!({"id": mailbox, "entries": [entry], "more": false, "truncated": false})
    };
    alice.poll(&to_bob);
    run(alice.device.private_receive(&page.to_string())).unwrap();
    let texts = alice.texts(&to_bob);
    assert!((335..346).contains(&texts.len()) && !texts.contains(&"oldest".to_owned()));
    assert_eq!(alice.texts(&quiet).len(), 1);
}

#[test]
fn history_limit_keeps_the_newest_messages_of_many_small_conversations() {
    let mut it = pair();
    let id = |order: usize| format!("b{order:015x}");
    let item = |order| json!({"id": id(order), "order": order, "text": "x".repeat(4_000)});
    let items: Value = (1..=10).map(|order| (id(order), item(order))).collect();
    let others: Vec<String> = (0..110).map(|index| format!("{index:016x}")).collect();
    let mut state: Value = serde_json::from_str(&it.alice.saved_state()).unwrap();
    for contact in &others {
        state["private"]["conversations"][contact] = json!({"history": {"items": items}});
    }
    it.alice.restart_with(&state.to_string());
    it.alice.poll(&it.to_bob);

    let state: Value = serde_json::from_str(&it.alice.saved_state()).unwrap();
    let kept = |order| {
        let history = |contact: &String| &state["private"]["conversations"][contact]["history"];
        let has_it = |contact: &&String| history(contact)["items"].get(id(order)).is_some();
        others.iter().filter(has_it).count()
    };
    assert!(kept(1) < others.len());
    assert_eq!(kept(10), others.len());
}

#[test]
fn slow_cluster_gets_a_long_queue_in_several_polls() {
    let mut it = pair();
    let texts = ["1", "2", "3"];
    it.network.cluster(1).is_down = true;
    for text in texts {
        it.alice.send(&it.to_bob, text);
    }
    it.network.cluster(1).is_down = false;
    it.network.cluster(1).latency_ms = 300;
    it.alice.poll(&it.to_bob);
    assert_eq!(it.alice.contact(&it.to_bob).pending, 1);
    it.alice.work();
    it.bob.poll(&it.to_alice);
    assert_eq!(it.bob.texts(&it.to_alice), texts);
}

#[test]
fn contact_cannot_change_the_users_messages_or_hide_an_edit() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let ids = [alice.send(&to_bob, "mine").id, bob.send(&to_alice, "his").id];
    tamper(&mut bob, &to_alice, |conversation| {
        let items = &mut conversation["history"]["items"];
        items[&ids[0]] = json!({"id": ids[0], "order": 1, "revision": 5, "text": "forged"});
        items[&ids[1]]["text"] = "zero revision".into();
        items["bad"] = json!({"id": "b\u{1b}00000000000000", "order": 1, "text": "bad ID"});
        conversation["undelivered"] = json!([ids[0], ids[1], "bad"]);
    });
    bob.poll(&to_alice);
    let mailbox = alice.contact(&to_bob).mailboxes.remove(0);
    let mut random = Random(0);
    for length in [0, 23, 41, 1_024] {
        let mut bytes = vec![0; length];
        random.fill_bytes(&mut bytes);
        network
            .cluster(0)
            .mailboxes
            .get_mut(&mailbox)
            .unwrap()
            .entries
            .push(encode(&bytes));
    }
    alice.poll(&to_bob);
    assert_eq!(alice.texts(&to_bob), ["mine", "his"]);
}

#[test]
fn removed_device_cannot_read_edit_or_redirect_and_a_move_locks_it_out() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let mut lost = bob.add_device("lost");
    let first = bob.send(&to_alice, "before");
    lost.poll(&to_alice);
    let mut thief = lost.steal();
    let old_keys = network.server.data().keys.clone();
    run(bob.device.remove_device(&bob.key, "lost")).unwrap();
    bob.work();
    alice.send(&to_bob, "after");
    assert_eq!(thief.eavesdrop(&network), ["before"]);

    // The stolen device skips what it cannot read, and its server hides the removal.
    let keys = std::mem::replace(&mut network.server.data().keys, old_keys);
    run(lost.device.private_poll(&to_alice)).unwrap_err();
    network.advance(DAY_MS);
    run(lost.device.private_edit(&to_alice, &first.id, "altered")).unwrap();
    lost.send(&to_alice, "stolen");
    lost.device.host().home.store(0, Ordering::Relaxed);
    run(lost.device.private_move(&to_alice)).unwrap();
    network.server.data().keys = keys;
    alice.poll(&to_bob);
    let history = alice.history(&to_bob);
    let shown: Vec<_> = history
        .iter()
        .map(|message| (message.text.as_str(), message.retired))
        .collect();
    assert_eq!(shown, [("before", false), ("after", false), ("stolen", true)]);
    assert_eq!(alice.contact(&to_bob).url.as_deref(), Some(URLS[1]));

    run(bob.device.private_move(&to_alice)).unwrap();
    alice.send(&to_bob, "moved");
    let mailbox = bob.contact(&to_alice).mailboxes.pop().unwrap();
    assert!(!lost.contact(&to_alice).mailboxes.contains(&mailbox));
    assert_eq!(network.cluster(1).mailboxes[&mailbox].entries.len(), 2);
}

#[test]
fn lost_card_is_sent_again() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    bob.device.host().home.store(0, Ordering::Relaxed);
    run(bob.device.private_move(&to_alice)).unwrap();
    let mailbox = alice.contact(&to_bob).mailboxes.remove(0);
    network.cluster(0).mailboxes.get_mut(&mailbox).unwrap().trimmed = 2;
    network.advance(2 * DAY_MS);
    alice.send(&to_bob, "to the old mailbox");
    assert!(alice.contact(&to_bob).incomplete);
    bob.poll(&to_alice);
    assert_eq!(bob.texts(&to_alice), ["to the old mailbox"]);
    alice.poll(&to_bob);
    assert_eq!(alice.contact(&to_bob).url.as_deref(), Some(URLS[0]));
}

#[test]
fn move_works_while_the_old_cluster_is_down() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    network.cluster(1).is_down = true;
    bob.device.host().home.store(0, Ordering::Relaxed);
    run(bob.device.private_move(&to_alice)).unwrap();
    assert!(!alice.send(&to_bob, "still there?").pending);
    assert!(!bob.send(&to_alice, "yes").pending);
    assert_eq!(bob.texts(&to_alice), ["still there?", "yes"]);
}

#[test]
fn reset_ends_the_contact_and_keeps_the_history() {
    let Pair {
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    bob.send(&to_alice, "kept");
    run(alice.device.reset(&RecoveryKey::generate(), "First")).unwrap();
    alice.work();
    assert_eq!(alice.contact(&to_bob).state, ContactState::Ended);
    assert_eq!(alice.texts(&to_bob), ["kept"]);
    assert_eq!(
        failure(run(alice.device.private_send(&to_bob, "x", None))),
        "inactiveContact"
    );
    assert!(bob.send(&to_alice, "lost").pending);
}

#[test]
fn tokens_are_fetched_ahead_and_must_have_the_public_key() {
    let network = Network::new();
    let mut alice = Phone::new(&network, "ALICE", 0);
    let asks_for_tokens = || {
        network
            .server
            .take_requests()
            .contains(&"mailboxTokens".to_owned())
    };
    run(alice.device.private_sync()).unwrap();
    assert!(asks_for_tokens());
    run(alice.device.private_invite("")).unwrap();
    assert!(!asks_for_tokens());

    network.cluster(0).period = 2;
    network.cluster(0).tokens_left = 1;
    run(alice.device.private_invite("")).unwrap();
    assert_eq!(failure(run(alice.device.private_invite(""))), "server");
    run(alice.device.private_sync()).unwrap();

    network.cluster(0).tokens_left = 100;
    network.cluster(0).tags_tokens = true;
    assert_eq!(failure(run(alice.device.private_invite(""))), "invalidResponse");
    assert_eq!(network.cluster(0).mailboxes.len(), 2);
}

/// Version 0.2.0 drops unknown fields of the vault, and keeps every reader that it has ever seen.
#[test]
fn contacts_survive_a_client_that_does_not_know_them() {
    let Pair {
        mut alice, to_bob, ..
    } = pair();
    let blocked = run(alice.device.private_invite("")).unwrap().contact;
    let earlier: Value = serde_json::from_str(&alice.saved_state()).unwrap();
    run(alice.device.private_block(&blocked)).unwrap();
    run(alice.device.private_rename(&to_bob, "Bob")).unwrap();
    let contacts = alice.device.private_contacts();

    let mut state: Value = serde_json::from_str(&alice.saved_state()).unwrap();
    state.as_object_mut().unwrap().remove("private").unwrap();
    let known = ["readers", "devices", "contacts", "peers", "rooms", "names"];
    let vault = state["vault"].as_object_mut().unwrap();
    vault.retain(|field, _| known.contains(&field.as_str()));
    let readers = vault["readers"].as_object_mut().unwrap();
    readers.extend(earlier["vault"]["readers"].as_object().unwrap().clone());
    assert_eq!(readers.len(), 5);
    assert!(
        readers
            .iter()
            .all(|(key, value)| key.len() == 43 && value.is_string())
    );
    alice.restart_with(&state.to_string());
    assert_eq!(alice.device.private_contacts(), contacts);
}

#[test]
fn contacts_follow_an_exported_identity() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let exported = run(alice.device.export_identity()).unwrap().unwrap();
    let mut moved = Phone::logged_in(&network, "ALICIA", 1, State::new("new"), alice.key.clone());
    run(moved.device.import_identity(&alice.key, "New", &exported)).unwrap();
    moved.send(&to_bob, "new account");
    bob.send(&to_alice, "hello");
    assert_eq!(bob.contact(&to_alice).account.as_deref(), Some("ALICIA"));
    moved.poll(&to_bob);
    assert_eq!(moved.texts(&to_bob), ["new account", "hello"]);
}

fn record_of(network: &Network, account: &str) -> Value {
    network.server.data().keys[account]["records"][0]["record"].clone()
}

/// Writes an entry of the newest device in `record` as `docs/protocols/private-contacts.md#entries` describes
/// it, and stores it in the contact's mailbox.
fn forge(network: &Network, phone: &Phone, record: &Value, mut envelope: Value) {
    let state: Value = serde_json::from_str(&phone.saved_state()).unwrap();
    let mut readers = state["vault"]["readers"].as_object().unwrap().values();
    let contact = readers
        .find_map(|value| text(value).strip_prefix("tim.private.v1 "))
        .unwrap();
    let contact: Value = serde_json::from_str(contact).unwrap();
    let reader = &contact["peer"]["reader"];
    let outbox = &contact["peer"]["outbox"];
    let record: Value = serde_json::from_slice(&decode(record)[64..]).unwrap();
    let listed = items(&record["devices"]).last().unwrap();
    envelope["signer"] =
        json!({"master": record["master"], "device": listed["key"], "certificate": listed["certificate"]});
    envelope["pair"] = envelope.get("pair").unwrap_or(&contact["pair"]).clone();
    envelope["knows"] = json!([1_u64 << 50, 0]);
    if let Some(card) = envelope.get_mut("card") {
        card["mailbox"] = outbox.clone();
    }
    let device = Account::from_libolm_pickle(text(&state["olm"]), b"tim.e2ee.v1").unwrap();
    let signature = device.sign(format!("tim.e2ee.v1 entry\0{envelope}")).to_bytes();
    let key = |name: &str| Curve25519PublicKey::from_base64(text(&reader[name])).unwrap();
    let session =
        Account::new().create_outbound_session(SessionConfig::version_1(), key("identity"), key("fallback"));
    let signed = [signature.as_slice(), envelope.to_string().as_bytes()].concat();
    let boxed = session.unwrap().encrypt(signed).unwrap().to_parts().1;
    let mut padded = [
        u16::try_from(boxed.len()).unwrap().to_be_bytes().as_slice(),
        &boxed,
    ]
    .concat();
    padded.resize(4_096 - 40, 0);
    let id = base64_decode(text(&outbox["id"])).unwrap();
    let seal = base64_decode(text(&outbox["seal"])).unwrap();
    let aad = [b"tim.e2ee.v1 seal\0".as_slice(), &id].concat();
    let cipher = XChaCha20Poly1305::new_from_slice(&seal).unwrap();
    let sealed = cipher
        .encrypt(
            &[0; 24].into(),
            Payload {
                msg: &padded,
                aad: &aad,
            },
        )
        .unwrap();
    let mut cluster = network.cluster(0);
    let mailbox = cluster.mailboxes.get_mut(text(&encode(&id))).unwrap();
    mailbox
        .entries
        .push(encode(&[[0; 24].as_slice(), &sealed].concat()));
}

#[test]
fn forged_pair_card_and_confirmation_are_ignored() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let lost = bob.add_device("lost");
    let old = record_of(&network, "BOB");
    let item = |text: &str| json!({"id": format!("b{:015}", text.len()), "order": 1, "text": text});
    forge(&network, &lost, &old, json!({"item": item("valid")}));
    forge(
        &network,
        &lost,
        &old,
        json!({"item": item("from another pair"), "pair": encode(&[0; 32])}),
    );
    run(bob.device.remove_device(&bob.key, "lost")).unwrap();
    forge(
        &network,
        &lost,
        &old,
        json!({"card": {"record": record_of(&network, "BOB")}}),
    );
    alice.poll(&to_bob);
    assert_eq!(alice.texts(&to_bob), ["valid"]);
    assert_eq!(alice.contact(&to_bob).url.as_deref(), Some(URLS[1]));

    alice.device.host().home.store(1, Ordering::Relaxed);
    run(alice.device.private_move(&to_bob)).unwrap();
    bob.poll(&to_alice);
    assert_eq!(bob.contact(&to_alice).url.as_deref(), Some(URLS[1]));
}

#[test]
fn contact_survives_a_rewind_of_its_mailboxes_or_its_acceptance() {
    // The second snapshot has the open invitation. After 9 days it has expired.
    for (has_invitation, days) in [(false, 0), (false, 9), (true, 0), (true, 9)] {
        let network = Network::new();
        let mut alice = Phone::new(&network, "ALICE", 0);
        let mut bob = Phone::new(&network, "BOB", 0);
        let empty = network.cluster(0).clone();
        let invitation = run(alice.device.private_invite("")).unwrap();
        let snapshot = if has_invitation {
            network.cluster(0).clone()
        } else {
            empty
        };
        let to_alice = run(bob.device.private_accept(&invitation.text, "")).unwrap();
        alice.poll(&invitation.contact);

        network.advance(days * DAY_MS);
        network.cluster(0).rewind(&snapshot);
        bob.send(&to_alice, "question");
        alice.send(&invitation.contact, "answer");
        for _ in 0..4 {
            network.advance(60_000);
            alice.work();
            bob.work();
        }
        assert_eq!(alice.texts(&invitation.contact), ["question", "answer"]);
        assert_eq!(bob.texts(&to_alice), ["question", "answer"]);
    }
}
