use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::{Identity, Origin, Owner, Person, Scope, SignOns, key};
use crate::device::DeviceList;
use crate::device::sign_on::Login;

fn address(subject: &str) -> Identity {
    Identity {
        issuer: "issuer".to_owned(),
        claim: "email".to_owned(),
        subject: subject.to_owned(),
        domain: String::new(),
    }
}

fn person(sub: &str, client: &str) -> Person {
    Person {
        sub: Some(sub.to_owned()),
        client: client.to_owned(),
        tenant: String::new(),
    }
}

proptest! {
    #[test]
    fn an_identity_stays_with_its_first_user_until_it_is_unlinked(
        is_pairwise: bool,
        steps in vec((0..6, "[ab]", "[xyz]", "[12]"), 0..40),
    ) {
        let scope = if is_pairwise { Scope::PossibleClient } else { Scope::Issuer };
        let mut list = DeviceList::default();
        let mut replica = SignOns::default();
        let mut owners: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for (action, name, user, client) in steps {
            let identity = address(&name);
            match action {
                0 => {
                    list.unlink(|link| link.identity == identity, 1);
                    owners.remove(&name);
                }
                1 | 2 => {
                    list.sign_ons.link_unbound(&identity, Origin::Administrator, 1);
                    owners.entry(name).or_default();
                }
                _ => {
                    let sector = if is_pairwise { client.clone() } else { String::new() };
                    let is_bound = list.sign_ons.bind(&identity, &person(&format!("{user}{sector}"), &client), scope, 1);
                    let owner = owners.get_mut(&name).map(|all| &*all.entry(sector).or_insert(user.clone()));
                    prop_assert_eq!(is_bound, owner == Some(&user));
                }
            }
            prop_assert_eq!(list.sign_ons.links().count(), owners.len());
            replica.merge(&list.sign_ons);
            prop_assert_eq!(&replica, &list.sign_ons);
        }
    }
}

/// Returns an account as 0.6.0 stores it after these users have signed on at the client `page`.
fn without_bindings(users: &[&str], are_logged_in: bool) -> DeviceList {
    let mut list = DeviceList::default();
    let identity = address("a");
    list.sign_ons.link(&identity, Origin::Derived, 1);
    for user in users {
        let subject = key(&["issuer", "sub", user, ""]);
        list.sign_ons.subjects.insert(subject);
        let login = Login {
            provider: key(&["", "issuer", "page"]),
            identity: identity.key(),
            subject,
            session: None,
            issued_at: 0,
            is_fresh: false,
            grant: subject,
        };
        list.sign_ons
            .logins
            .extend(are_logged_in.then_some((subject, login)));
    }
    list
}

#[test]
fn an_account_without_bindings_is_judged_by_its_stored_subjects() {
    use Owner::{Other, Same, Unknown};
    let scopes = [Scope::Issuer, Scope::PossibleClient, Scope::Client];
    for (users, are_logged_in, sub, client, expected) in [
        (&[][..], false, "x", "page", [Unknown; 3]),
        (&["x"], false, "x", "page", [Same; 3]),
        (&["x"], true, "x", "app", [Same; 3]),
        (&["x"], true, "y", "page", [Other; 3]),
        (&["x"], false, "y", "page", [Other, Other, Unknown]),
        (&["x"], true, "y", "app", [Other, Unknown, Unknown]),
        (&["x", "y"], true, "y", "page", [Other; 3]),
        (&["x", "y"], false, "y", "page", [Other, Same, Same]),
    ] {
        let known = without_bindings(users, are_logged_in).sign_ons;
        let found = scopes.map(|scope| known.owner(&address("a"), &person(sub, client), scope));
        assert_eq!(found, expected, "{users:?} {are_logged_in} {sub} {client}");
    }
}

#[test]
fn only_unlinking_frees_an_identity_without_bindings() {
    let mut list = without_bindings(&["x"], false);
    let old = address("a");
    let new = address("b");
    for identity in [&old, &new] {
        list.sign_ons.link_unbound(identity, Origin::Administrator, 2);
    }
    assert!(list.sign_ons.bind(&new, &person("x", "page"), Scope::Issuer, 2));
    assert!(!list.sign_ons.bind(&old, &person("y", "page"), Scope::Issuer, 2));
    list.unlink(|link| link.identity == old, 3);
    list.sign_ons.link_unbound(&old, Origin::Administrator, 3);
    assert!(list.sign_ons.bind(&old, &person("y", "page"), Scope::Issuer, 3));
}
