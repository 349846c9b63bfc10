//! Host records, claims, cluster records and the accounts of addresses.

use bytes::Bytes;
use tim_core::account_keys::KeysUpdate;
use tim_core::border::account::Provenance;
use tim_core::id::AccountId;
use tim_federation::{
    Address, ClusterId, ClusterRecord, Ed25519, Ed25519Key, HostRecord, KeyCertificate, Network, Record,
    Signed, Signer as _,
};
use tim_store::{
    ADDRESS_CREDENTIAL, Account, Claim, Database, Host, Hosting, HostingState, Peer, PutKeys, account, host,
    peer,
};

use crate::jobs::items;
use crate::support::{EPOCH, Engine, Fresh, account, on_every_engine};

on_every_engine!(
    host_record_never_goes_back_and_only_hosted_addresses_are_listed,
    claim_changes_only_from_the_expected_value,
    cluster_keeps_its_newest_record_and_stays_known,
    cached_key_record_never_replaces_real_keys,
    local_account_with_the_name_of_an_address_is_found,
);

const NETWORK: Network<'static> = Network {
    name: "test",
    verifier: &Ed25519,
};

fn key(seed: u8) -> Ed25519Key {
    Ed25519Key::from_seed(&[seed; 32])
}

fn signed<R: Record>(record: &R, seed: u8) -> Signed<R> {
    Signed::verify(NETWORK, &record.sign(NETWORK, &key(seed))).unwrap()
}

fn address(seed: u8) -> Address {
    Address(key(seed).public_key())
}

fn host(seed: u8, version: u64, owner: Option<&str>) -> Host {
    let record = HostRecord {
        address: address(seed),
        version,
        hosts: vec![ClusterId([9; 32])],
    };
    Host {
        record: signed(&record, seed),
        hosting: owner.map(|owner| Hosting::owned(account(owner), HostingState::Active)),
    }
}

/// Returns whether the record was new.
async fn put(database: &Database, host: &Host) -> bool {
    let replace = |stored: &mut Option<Host>| *stored = Some(host.clone());
    let change = host::change(database, EPOCH, &host.record.address, &replace).await;
    change.unwrap().has_new_record()
}

async fn create(database: &Database, id: &AccountId, password_hash: &str) {
    let account = Account {
        id: id.clone(),
        password_hash: password_hash.to_owned(),
        created_ns: 1,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(database, EPOCH, &account).await.unwrap();
}

async fn host_record_never_goes_back_and_only_hosted_addresses_are_listed(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert!(put(&database, &host(1, 5, None)).await);
    assert!(!put(&database, &host(1, 4, Some("alice"))).await);
    assert!(put(&database, &host(2, 1, Some("bob"))).await);
    assert!(put(&database, &host(3, 1, None)).await);
    assert!(put(&database, &host(3, 2, None)).await);
    let remove = |stored: &mut Option<Host>| *stored = None;
    host::change(&database, EPOCH, &address(3), &remove)
        .await
        .unwrap();

    let wanted = [1, 3, 4].map(|seed| (address(seed).account(), EPOCH));
    let expected = [Some(host(1, 5, Some("alice"))), Some(host(3, 2, None)), None];
    assert_eq!(
        host::find_many(&database, &wanted).await.unwrap(),
        expected.map(Ok)
    );

    let hosted = items(host::hosted_addresses(&database, None).await);
    assert_eq!(
        (hosted.len(), host::count_hosted(&database).await.unwrap()),
        (2, 2)
    );
    let first = host::hosted_addresses(&database, None).await.unwrap()[0].cursor;
    let rest = host::hosted_addresses(&database, Some(first)).await;
    assert_eq!(items(rest), hosted[1..]);
}

async fn claim_changes_only_from_the_expected_value(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let owner = account("alice");
    let [first, second] = [1, 2].map(|seed| {
        Some(Claim {
            address: address(seed),
            since_ms: 7,
        })
    });
    for (expected, claim, result) in [
        (None, first, first),
        (None, second, first),
        (first, None, None),
        (None, second, second),
    ] {
        let replaced = host::replace_claim(&database, EPOCH, &owner, expected, claim).await;
        assert_eq!(replaced.unwrap(), result);
        assert_eq!(host::claim(&database, EPOCH, &owner).await.unwrap(), result);
    }
    assert_eq!(host::count_hosted(&database).await.unwrap(), 0);
}

async fn cluster_keeps_its_newest_record_and_stays_known(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let cluster = ClusterId(key(1).public_key());
    let peer = |version, is_known| {
        let record = ClusterRecord {
            cluster,
            version,
            border: "border.example:5084".to_owned(),
            directory: String::new(),
            client_url: String::new(),
            protocols: vec![1],
        };
        let record = Some(signed(&record, 1));
        Peer {
            record,
            is_known,
            key: None,
        }
    };
    assert_eq!(
        peer::find(&database, EPOCH, &cluster).await.unwrap(),
        Peer::default()
    );
    for learnt in [peer(2, false), peer(1, true), peer(3, false), peer(2, false)] {
        peer::merge(&database, EPOCH, &cluster, &learnt).await.unwrap();
    }
    assert_eq!(
        peer::find(&database, EPOCH, &cluster).await.unwrap(),
        peer(3, true)
    );

    let key = KeyCertificate::issue(NETWORK, &key(2), (cluster, ClusterId([3; 32])), 1).ok();
    let pin = |row: &mut Peer| row.key.clone_from(&key);
    peer::change(&database, EPOCH, &cluster, &pin).await.unwrap();
    peer::merge(&database, EPOCH, &cluster, &peer(4, false))
        .await
        .unwrap();
    assert!(key.is_some());
    assert_eq!(
        peer::find(&database, EPOCH, &cluster).await.unwrap(),
        Peer { key, ..peer(4, true) }
    );

    for peers in [vec!["a".to_owned(), "b".to_owned()], vec!["c".to_owned()]] {
        peer::put_directory_peers(&database, EPOCH, &peers).await.unwrap();
        assert_eq!(peer::directory_peers(&database, EPOCH).await.unwrap(), peers);
    }
}

async fn cached_key_record_never_replaces_real_keys(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let id = address(1).account();
    create(&database, &id, ADDRESS_CREDENTIAL).await;
    let cache = async |record: &'static str| {
        account::cache_key_record(&database, EPOCH, &id, &record.into())
            .await
            .unwrap();
        let records = account::key_records(&database, &[(id.clone(), EPOCH)]).await;
        records.unwrap().remove(0).unwrap().unwrap()
    };
    assert_eq!(cache("first").await, "first");
    assert_eq!(cache("second").await, "second");
    assert_eq!(account::keys(&database, EPOCH, &id).await.unwrap(), None);

    let update = KeysUpdate {
        token: None,
        record: Bytes::from("own"),
        vault: Bytes::from("vault"),
        rekey: false,
        merged: Vec::new(),
    };
    let stored = account::put_keys(&database, EPOCH, &id, &update).await.unwrap();
    assert!(matches!(stored, PutKeys::Stored { .. }));
    assert_eq!(cache("late").await, "own");
}

async fn local_account_with_the_name_of_an_address_is_found(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    create(&database, &account("alice"), "hash").await;
    create(&database, &address(1).account(), ADDRESS_CREDENTIAL).await;
    assert!(!account::has_address_like_account(&database).await.unwrap());
    // A user of an external system has no hash either.
    create(&database, &address(2).account(), "").await;
    assert!(account::has_address_like_account(&database).await.unwrap());
}
