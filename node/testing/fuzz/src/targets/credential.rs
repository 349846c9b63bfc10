//! The credentials of devices and bots. A token has one purpose, and one spelling for its account and domain.

use super::mutation::{bounded, mutated_text};
use tim_core::device::credential::Purpose;
use tim_core::id::AccountId;
use tim_node_service::accounts::credentials::{claims, new_token};

const PURPOSES: [Purpose; 2] = [Purpose::Login, Purpose::Bot];

pub(super) fn check(input: &[u8]) {
    let account = AccountId::new("alice").expect("a name");
    check_token(&String::from_utf8_lossy(input));
    for purpose in PURPOSES {
        let valid = new_token(purpose, &account, Some("example.org"));
        assert!(claims(purpose, &valid).is_some());
        check_token(&mutated_text(&valid, input));
    }
}

fn check_token(token: &str) {
    // Even a long token takes no memory.
    let found = bounded(0, || PURPOSES.map(|purpose| claims(purpose, token)));
    assert!(found.iter().any(Option::is_none), "valid for both purposes");
    for (purpose, claimed) in PURPOSES.into_iter().zip(found) {
        if let Some((account, domain)) = claimed {
            let issued = new_token(purpose, &account, domain.as_deref());
            assert_eq!(after_secret(&issued), after_secret(token));
        }
    }
}

fn after_secret(token: &str) -> &str {
    token.split_once('.').expect("three parts").1
}
