//! Private contact names.

use crate::server::Server;
use crate::user::{User, failure, pair, run};

fn name_of_bob(user: &mut User) -> Option<String> {
    run(user.device.sync()).unwrap();
    user.device.names().get("BOB").map(|name| (*name).to_owned())
}

#[test]
fn devices_share_the_latest_name_and_its_removal() {
    let (server, mut phone, _bob) = pair();
    let mut laptop = phone.add_device("laptop");
    run(phone.device.set_name("BOB", " Bobby ")).unwrap();
    assert_eq!(name_of_bob(&mut laptop).as_deref(), Some("Bobby"));

    // The later change wins although its device's clock has not advanced.
    run(laptop.device.set_name("BOB", "Bob")).unwrap();
    assert_eq!(name_of_bob(&mut phone).as_deref(), Some("Bob"));
    let earlier = server.data().keys["ALICE"].clone();
    run(phone.device.set_name("BOB", "")).unwrap();
    server.data().keys.insert("ALICE".to_owned(), earlier);
    assert_eq!(
        name_of_bob(&mut phone),
        None,
        "an older vault does not restore it"
    );
    assert_eq!(name_of_bob(&mut laptop), None);
}

/// Makes a write that then loses to the keys from before it.
fn displace(server: &Server, write: impl FnOnce()) {
    let winner = server.data().keys["ALICE"].clone();
    write();
    let mut data = server.data();
    let mut loser = data.keys.insert("ALICE".to_owned(), winner).unwrap();
    loser["token"] = "lost".into();
    data.displaced.insert("lost".to_owned(), loser);
}

#[test]
fn any_device_merges_a_vault_that_has_lost_to_a_concurrent_write() {
    let (server, mut phone, _bob) = pair();
    let mut laptop = phone.add_device("laptop");
    run(laptop.device.set_name("CAROL", "Caro")).unwrap();
    displace(&server, || run(phone.device.set_name("BOB", "Bobby")).unwrap());
    assert_eq!(name_of_bob(&mut laptop).as_deref(), Some("Bobby"));
    assert!(server.data().displaced.is_empty());
    assert_eq!(laptop.add_device("tablet").device.names().len(), 2);

    // A removal would leave only the readers of that vault trustworthy, so it is merged first.
    displace(&server, || run(phone.device.set_name("BOB", "Bob")).unwrap());
    laptop.remove_device("tablet").unwrap();
    assert_eq!(name_of_bob(&mut laptop).as_deref(), Some("Bob"));
    assert!(server.data().displaced.is_empty());
}

#[test]
fn removed_device_cannot_write_through_a_displaced_vault() {
    let (server, mut phone, _bob) = pair();
    let mut thief = phone.add_device("stolen");
    displace(&server, || run(thief.device.set_name("BOB", "Forged")).unwrap());
    let forged = std::mem::take(&mut server.data().displaced);
    phone.remove_device("stolen").unwrap();
    server.data().displaced = forged;
    assert_eq!(name_of_bob(&mut phone), None);
    assert!(server.data().displaced.is_empty());
}

#[test]
fn ambiguous_and_oversized_names_are_refused() {
    let (_server, mut alice, bob) = pair();
    run(alice.device.set_name("BOB", "Bob")).unwrap();
    assert_eq!(failure(run(alice.device.set_name("CAROL", "Bob"))), "nameTaken");
    for name in ["x".repeat(65), "two\nlines".to_owned(), bob.key.address()] {
        assert_eq!(failure(run(alice.device.set_name("BOB", &name))), "invalidName");
    }
    assert_eq!(name_of_bob(&mut alice).as_deref(), Some("Bob"));
}
