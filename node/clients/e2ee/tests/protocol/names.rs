//! Private contact names.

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
