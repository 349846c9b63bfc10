//! Pins the stored form of a guest's confirmation, and of the origins of an address's devices.

use std::collections::BTreeSet;

use tim_core::border::account::Provenance;
use tim_core::device::origin::{OwnerLogin, Removals};
use tim_core::device::{Constraints, DeviceList, Identity};
use tim_core::proof::Proof;
use tim_store::{Confirmation, Guest, Host, Hosting, HostingState, Owner, device, host};

use super::*;
use crate::federation::cluster::{cluster_id, user};
use crate::jobs::items;

fn guest() -> Host {
    let guest = Guest {
        sponsor: cluster_id(2),
        issuer: cluster_id(2),
        credential_key: [4; 32],
        ending_since_ms: None,
        confirmation: Confirmation {
            key_version: 5,
            allows_key_login: true,
            deadline_ms: Some(6),
            epoch: 7,
            forbids_erasure: true,
            sessions_max: 8,
            is_retired: true,
        },
    };
    Host {
        record: user(23, 1, &[1, 2]),
        hosting: Some(Hosting {
            owner: Owner::Partner(guest),
            state: HostingState::Active,
            standby: None,
        }),
    }
}

/// Returns a list with a device for each kind of proof, and a removed one.
fn devices() -> DeviceList {
    let none = &BTreeSet::new();
    let constraints = Constraints {
        used: none,
        reserved: none,
        online: none,
    };
    let mut list = DeviceList::default();
    let proofs = [
        Proof::Password,
        Proof::Credential,
        Proof::LoginToken,
        Proof::Jwt,
        Proof::SignOn,
    ];
    for proof in proofs {
        let id = format!("{proof:?}");
        let identity = Identity::explicit(&id, DeviceClass(0), None).unwrap();
        list.register(&identity, constraints, 1).unwrap();
        let login = OwnerLogin {
            proof,
            stamp: 2,
            device: Some("phone".to_owned()),
            credential: Some([3; 32]),
        };
        list.record_origin(&id, &login, 4);
    }
    let lost = Identity::explicit("lost", DeviceClass(0), None).unwrap();
    list.register(&lost, constraints, 1).unwrap();
    Removals::of_device("lost", &DeviceList::default(), &list).apply_to_address(&mut list, 5);
    list
}

pub(super) async fn fill(database: &Database) {
    let hosted = |row: &mut Option<Host>| *row = Some(guest());
    host::change(database, EPOCH, &guest().record.address, &hosted)
        .await
        .unwrap();
    let holder = Account {
        id: account("olga"),
        password_hash: String::new(),
        created_ns: NOW_NS,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(database, EPOCH, &holder).await.unwrap();
    let replace = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| *list = devices();
    account::change_devices(database, EPOCH, &holder.id, &replace)
        .await
        .unwrap();
}

pub(super) async fn is_as_filled(database: &Database) {
    let stored = items(host::hosted_addresses(database, None).await);
    assert!(stored.contains(&guest()), "{stored:?}");
    let lists = device::lists(database, &[(account("olga"), EPOCH)]).await;
    assert_eq!(lists.unwrap().pop().unwrap().unwrap(), devices());
}
