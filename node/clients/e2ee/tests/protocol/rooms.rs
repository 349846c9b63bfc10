//! Rooms through an honest server.

use tim_e2ee::{Access, Status, Unreadable};

use crate::addresses::address_user;
use crate::user::{ROOM, User, failure, room, run, trio};

pub(crate) fn access(user: &mut User) -> Vec<Access> {
    run(user.device.members(ROOM))
        .unwrap()
        .into_iter()
        .map(|member| member.access)
        .collect()
}

#[test]
fn members_read_from_their_admission_to_their_removal() {
    let (server, mut alice, mut bob, mut carol) = trio();
    server.data().page = Some(2);
    let mut dave = User::new(&server, "DAVE");
    let early = carol.send(&room(), "early");
    assert_eq!(bob.receive(&room(), &early), Ok("early".into()));
    assert_eq!(
        failure(run(bob.device.admit(ROOM, &["DAVE".into()]))),
        "notFounder"
    );
    assert_eq!(
        failure(run(alice.device.admit(ROOM, &["ERIN".into()]))),
        "peerNotSetUp"
    );
    alice.admit(&["DAVE"]);
    assert_eq!(dave.look_up(&room(), &early), Err(Unreadable::NoKey));
    let shared = bob.send(&room(), "shared");
    assert_eq!(carol.receive(&room(), &shared), Ok("shared".into()));
    assert_eq!(
        bob.receive(&room(), &dave.send(&room(), "hello")),
        Ok("hello".into())
    );

    // A manager's removal takes effect before the founder signs it.
    server.set_member(ROOM, "CAROL", false);
    let late = bob.send(&room(), "late");
    assert_eq!(dave.receive(&room(), &late), Ok("late".into()));
    assert_eq!(carol.receive(&room(), &late), Err(Unreadable::NoKey));
    alice.admit(&[]);
    assert_eq!(
        bob.add_device("phone").look_up(&room(), &early),
        Ok("early (retired)".into())
    );

    // The server gives her the boxes of the other members.
    server.set_member(ROOM, "CAROL", true);
    for (account, _) in &mut server.data().conversations.get_mut(ROOM).unwrap().grants {
        *account = "CAROL".into();
    }
    assert_eq!(carol.receive(&room(), &late), Err(Unreadable::NoKey));
}

#[test]
fn list_is_signed_again_after_the_founder_removes_its_signer() {
    let (server, alice, mut bob, mut carol) = trio();
    let mut phone = alice.add_device("phone");
    let before = carol.send(&room(), "before");
    server.data().lose = Some("putKeys");
    assert_eq!(failure(phone.remove_device("first")), "host");
    assert_eq!(bob.send_failure(&room()), "invalidMemberList");
    assert_eq!(bob.receive(&room(), &before), Ok("before".into()));

    phone.restart();
    assert_eq!(run(phone.device.sync()).unwrap(), Status::Ready);
    assert_eq!(
        carol.receive(&room(), &bob.send(&room(), "after")),
        Ok("after".into())
    );
}

#[test]
fn member_with_a_new_identity_is_excluded_until_admitted_and_accepted() {
    let (server, mut alice, mut bob, _) = trio();
    bob.send(&room(), "pins the members");
    let mut carol = User::reset(&server, "CAROL");
    assert_eq!(
        carol.receive(&room(), &bob.send(&room(), "secret")),
        Err(Unreadable::NoKey)
    );
    assert_eq!(
        access(&mut bob),
        [Access::Granted, Access::Granted, Access::IdentityChanged]
    );
    assert_eq!(carol.send_failure(&room()), "notAdmitted");

    assert_eq!(
        failure(run(alice.device.admit(ROOM, &["CAROL".into()]))),
        "identityChanged"
    );
    alice.accept(&carol);
    alice.admit(&["CAROL"]);
    assert_eq!(bob.send_failure(&room()), "identityChanged");
    bob.accept(&carol);
    assert_eq!(
        carol.receive(&room(), &bob.send(&room(), "welcome")),
        Ok("welcome".into())
    );
}

#[test]
fn founder_with_a_new_identity_admits_the_members_again() {
    let (server, _, mut bob, mut carol) = trio();
    bob.send(&room(), "pins the members");
    let mut alice = User::reset(&server, "ALICE");
    assert_eq!(bob.send_failure(&room()), "identityChanged");
    bob.accept(&alice);
    assert_eq!(bob.send_failure(&room()), "invalidMemberList");
    assert_eq!(alice.send_failure(&room()), "invalidMemberList");
    assert_eq!(access(&mut alice), [Access::NotAdmitted; 3]);

    alice.admit(&["BOB", "CAROL"]);
    assert_eq!(
        carol.receive(&room(), &bob.send(&room(), "again")),
        Ok("again".into())
    );
}

#[test]
fn room_outlives_its_founder_but_admits_no_one() {
    let (server, _, mut bob, mut carol) = trio();
    server.data().keys.remove("ALICE");
    server.set_member(ROOM, "ALICE", false);
    server.data().conversations.get_mut(ROOM).unwrap().founder = Some("BOB".into());
    assert_eq!(
        carol.receive(&room(), &bob.send(&room(), "still here")),
        Ok("still here".into())
    );
    assert_eq!(failure(run(bob.device.admit(ROOM, &[]))), "notFounder");
}

#[test]
fn member_without_a_record_is_granted_the_session_after_the_outage() {
    let (server, _, mut bob, mut carol) = trio();
    server.data().unavailable.insert("CAROL".into());
    let during = bob.send(&room(), "during");
    assert_eq!(
        access(&mut bob),
        [Access::Granted, Access::Granted, Access::NoKeys]
    );
    assert_eq!(failure(run(bob.device.contact("CAROL"))), "keysUnavailable");
    server.take_requests();
    let backing_off = bob.send(&room(), "backing off");
    assert!(server.take_requests().is_empty());

    server.data().unavailable.clear();
    server.data().now_ms += 5_000;
    let after = bob.send(&room(), "after");
    for (message, text) in [(during, "during"), (backing_off, "backing off"), (after, "after")] {
        assert_eq!(carol.receive(&room(), &message), Ok(text.into()));
    }
}

#[test]
fn listed_reader_stands_in_for_a_record_unless_it_is_known_to_be_outdated() {
    let (server, mut alice, mut bob, _) = trio();
    let (mut dave, address) = address_user(&server);
    alice.admit(&[&address]);
    server.data().unavailable.insert(address.clone());
    assert_eq!(
        dave.receive(&room(), &bob.send(&room(), "at once")),
        Ok("at once".into())
    );

    server.data().unavailable.clear();
    dave.add_device("stolen");
    dave.remove_device("stolen").unwrap();
    run(bob.device.contact(&address)).unwrap();
    server.data().unavailable.insert(address);
    assert_eq!(access(&mut bob).pop(), Some(Access::NoKeys));
}
