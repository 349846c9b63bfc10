//! The archive `staff-sqlite`: a divided range, and the bindings of identities. The node's `released_staff`
//! serves the rest.

use tim_core::device::sign_on::{Identity, Owner, Person, Scope};
use tim_core::id::Slot;
use tim_core::placement;
use tim_store::{FenceState, account, migration};
use tim_test_support::fixture;

use super::{copy_sqlite, key_ring};
use crate::repartition::HALF;
use crate::support::{Engine, Fresh, account, node_with};

fn identity(address: &str) -> Identity {
    Identity {
        issuer: "http://127.0.0.1:9381".to_owned(),
        claim: "email".to_owned(),
        subject: address.to_owned(),
        domain: "firm".to_owned(),
    }
}

fn person(sub: &str) -> Person {
    Person {
        sub: Some(sub.to_owned()),
        client: "chat".to_owned(),
        tenant: "firm".to_owned(),
    }
}

#[tokio::test]
async fn released_identities_stay_bound_to_their_users() {
    for release in fixture::releases_with("staff-sqlite").unwrap() {
        let directory = tempfile::tempdir().unwrap();
        let facts = fixture::extract(&release, "staff-sqlite", directory.path()).unwrap();
        let fresh = Fresh::new(Engine::Sqlite).await;
        copy_sqlite(directory.path(), "chat", "d0", &fresh);
        let key = *key_ring(&facts["storage_key"])[0];
        let (_store, database) = node_with("default.chat", key, "d0", &fresh.dsn);
        migration::prepare(&database).await.unwrap();
        let fences = database.fences().await.unwrap();
        let ranges: Vec<_> = fences.iter().map(|fence| (fence.from, &fence.state)).collect();
        assert_eq!(ranges, [(Slot(0), &FenceState::Open), (HALF, &FenceState::Open)]);

        // Kim has no sign-on left. Lea's former address is unlinked.
        for (user, address) in [
            ("ida", "ida@example.org"),
            ("kim", "kim@example.org"),
            ("lea", "lea.new@example.org"),
        ] {
            let id = account(&facts[user]);
            let epoch = fences[usize::from(placement::slot(id.as_bytes()) >= HALF)].epoch;
            let access = account::device_access(&database, epoch, &id).await.unwrap();
            let sign_ons = access.unwrap().devices.sign_ons;
            let linked = identity(address);
            assert!(sign_ons.is_bound(&linked, &person(user)), "{user}");
            assert_eq!(sign_ons.bindings().count(), 1, "{user}");
            let successor = sign_ons.owner(&linked, &person("successor"), Scope::Client);
            assert_eq!(successor, Owner::Other, "{user}");
            let former = identity("lea@example.org");
            assert_eq!(sign_ons.was_unlinked(&former.key()), user == "lea");
        }
    }
}
