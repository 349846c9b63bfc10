//! Finding an account by its login name, with each source of users.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::messenger::request;
use crate::support::operators::Operators;
use crate::support::raw::{DOMAIN, Raw};
use tim_wire::extension::{TimRequest, op};

/// Two names that derive the same ID.
const OWNER: &str = "alice.henderson@example.org";
const COLLIDER: &str = "dmina.lnnnizwkiFexample.oro";
/// An Argon2 hash of `secret`.
const HASH: &str = "$argon2id$v=19$m=64,t=2,p=1$c2FsdHNhbHRzYWx0c2FsdA$eUWKzbZCIi4VmYKY1KZwqw";

async fn find(client: &mut Raw, name: &str, domain: Option<&str>) -> Result<String, i32> {
    let request = TimRequest {
        name: Some(name.to_owned()),
        domain: domain.map(str::to_owned),
        ..request(op::FIND_ACCOUNT)
    };
    let response = client.try_call(request).await;
    response
        .account
        .ok_or_else(|| response.error.unwrap().code.unwrap())
}

async fn node(config: impl FnOnce(&TestCluster) -> String) -> TestCluster {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = config(&cluster);
    cluster.run_all().await;
    cluster
}

#[tim_macros::scenario]
async fn only_the_bound_name_and_domain_find_an_account_within_the_rate_limit() {
    let cluster = node(|_| "[limits]\naccount_lookups_per_minute = 5".to_owned()).await;
    let owner = cluster.register(0, OWNER).await;
    cluster.register(0, "bob").await;
    let mut bob = cluster.login(0, "bob").await;
    assert_eq!(find(&mut bob, "", None).await, Err(4104));
    for domain in [None, Some(DOMAIN)] {
        assert_eq!(find(&mut bob, OWNER, domain).await.as_ref(), Ok(&owner));
    }
    for (name, domain) in [(OWNER, Some("")), (COLLIDER, None), ("Bob", None)] {
        assert_eq!(find(&mut bob, name, domain).await, Err(4109), "{name}");
    }
    assert_eq!(find(&mut bob, OWNER, None).await, Err(5104));
    assert_eq!(
        find(&mut cluster.login(0, OWNER).await, OWNER, None).await,
        Ok(owner)
    );
}

#[tim_macros::scenario]
async fn external_users_are_found_if_their_source_and_the_configuration_allow_it() {
    let operators = Operators::new(None);
    operators
        .run("CREATE TABLE people (id TEXT, name TEXT, hash TEXT)")
        .await;
    operators
        .run(&format!("INSERT INTO people VALUES ('7', 'bob', '{HASH}')"))
        .await;
    for (login, expected) in [
        (
            "SELECT id, hash FROM people WHERE name = ?",
            [Ok("7".to_owned()), Err(4109)],
        ),
        (
            "SELECT id FROM people WHERE name = ? AND ? = 'secret'",
            [Err(4107), Err(4107)],
        ),
    ] {
        let cluster = node(|cluster| operators.configuration(cluster, &format!("login = {login:?}"))).await;
        let mut bob = cluster.login(0, "bob").await;
        assert_eq!(
            [find(&mut bob, "bob", None).await, find(&mut bob, "7", None).await],
            expected
        );
    }
    for (more, expected) in [("", Ok("ida".to_owned())), ("find_by_name = false", Err(4107))] {
        let cluster = node(|_| format!("[accounts]\nids = \"names\"\nusers = \"anyone\"\n{more}")).await;
        assert_eq!(
            find(&mut cluster.login(0, "bob").await, "ida", None).await,
            expected
        );
    }
}
