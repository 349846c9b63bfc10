//! The order of an operation's steps, which matters in windows too narrow for random histories.

use tim_e2ee::private::ContactState;

use super::phone::{Fault, Network, Pair, Phone, pair};
use crate::user::run;

/// Crashes the device after `steps` requests and saves, and restarts it. Returns whether `action` had that
/// many.
fn crash(phone: &mut Phone, steps: usize, action: impl FnOnce(&mut Phone)) -> bool {
    *phone.device.host().fault.lock().unwrap() = Some((steps, Fault::Crash));
    action(phone);
    let has_crashed = *phone.device.host().fault.lock().unwrap() == Some((0, Fault::Dead));
    phone.restart();
    has_crashed
}

fn at_every_step(scenario: impl Fn(usize) -> bool) {
    assert!((0..).take_while(|steps| scenario(*steps)).count() > 2);
}

#[test]
fn acceptance_survives_a_crash() {
    at_every_step(|steps| {
        let network = Network::new();
        let mut alice = Phone::new(&network, "ALICE", 0);
        let mut bob = Phone::new(&network, "BOB", 1);
        let invitation = run(alice.device.private_invite("")).unwrap();
        let accept = |bob: &mut Phone| run(bob.device.private_accept(&invitation.text, ""));
        let has_crashed = crash(&mut bob, steps, |bob| drop(accept(bob)));
        let contact = accept(&mut bob).unwrap();
        bob.send(&contact, "hello");
        alice.poll(&invitation.contact);
        assert_eq!(alice.texts(&invitation.contact), ["hello"]);
        has_crashed
    });
}

#[test]
fn trimmed_messages_survive_a_crash() {
    at_every_step(|steps| {
        let Pair {
            network,
            mut alice,
            mut bob,
            to_bob,
            to_alice,
            ..
        } = pair();
        let texts = ["1", "2", "3"];
        texts.iter().for_each(|text| drop(alice.send(&to_bob, text)));
        network.cluster(1).entries_max = 3;
        let has_crashed = crash(&mut bob, steps, |bob| {
            drop(run(bob.device.private_poll(&to_alice)))
        });
        bob.poll(&to_alice);
        assert_eq!(bob.texts(&to_alice), texts);
        assert!(
            network
                .cluster(1)
                .mailboxes
                .values()
                .all(|mailbox| mailbox.trimmed == 2)
        );
        has_crashed
    });
}

#[test]
fn other_device_does_not_undo_a_block() {
    at_every_step(|steps| {
        let Pair {
            network,
            mut bob,
            to_alice,
            ..
        } = pair();
        let mut laptop = bob.add_device("laptop");
        let has_crashed = crash(&mut bob, steps, |bob| {
            drop(run(bob.device.private_block(&to_alice)))
        });
        laptop.work();
        assert_eq!(network.cluster(1).mailboxes.len(), 1);
        has_crashed
    });
}

#[test]
fn other_device_reads_a_new_mailbox_although_its_creator_is_lost() {
    at_every_step(|steps| {
        let Pair {
            mut alice,
            mut bob,
            to_bob,
            to_alice,
            ..
        } = pair();
        let mut laptop = bob.add_device("laptop");
        let has_crashed = crash(&mut bob, steps, |bob| {
            drop(run(bob.device.private_move(&to_alice)))
        });
        alice.send(&to_bob, "hello");
        laptop.work();
        assert_eq!(laptop.texts(&to_alice), ["hello"]);
        has_crashed
    });
}

#[test]
fn running_devices_learn_of_a_removal_even_if_its_card_is_trimmed() {
    let Pair {
        network,
        mut alice,
        mut bob,
        to_bob,
        to_alice,
        ..
    } = pair();
    let mut thief = bob.add_device("lost").steal();
    let mut alice_laptop = alice.add_device("laptop");
    let mut bob_laptop = bob.add_device("laptop");
    alice_laptop.poll(&to_bob);
    bob_laptop.send(&to_alice, "before");
    run(bob.device.remove_device(&bob.key, "lost")).unwrap();
    bob.poll(&to_alice);
    bob_laptop.send(&to_alice, "own copy");

    network.cluster(0).entries_max = 3;
    alice.poll(&to_bob);
    assert!(!alice_laptop.send(&to_bob, "after the gap").pending);
    let contact = alice_laptop.contact(&to_bob);
    assert!(contact.incomplete && contact.state == ContactState::Active);
    assert_eq!(thief.eavesdrop(&network), ["before"]);
}
