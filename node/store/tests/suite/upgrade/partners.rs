//! Pins the stored form of a guest, of an address with a standby, and of a partner's guests.

use tim_store::{Confirmation, Guest, Host, Hosting, HostingState, Owner, Standby, StandbyState, host, peer};

use super::*;
use crate::federation::cluster::{cluster_id, user};
use crate::jobs::items;

const PARTNER: u8 = 2;

/// Returns a guest, and a local user's address.
fn hosts() -> [Host; 2] {
    let partner = cluster_id(PARTNER);
    let guest = Guest {
        sponsor: partner,
        issuer: cluster_id(3),
        credential_key: [4; 32],
        ending_since_ms: Some(5),
        confirmation: Confirmation::default(),
    };
    let standby = Standby {
        cluster: partner,
        secret: [6; 32],
        is_requested: true,
        state: StandbyState::Ending,
        epochs: tim_store::Epochs::default(),
    };
    let owners = [
        (21, Owner::Partner(guest), None),
        (22, Owner::Account(account("alice")), Some(standby)),
    ];
    owners.map(|(number, owner, standby)| Host {
        record: user(number, 1, &[1, PARTNER]),
        hosting: Some(Hosting {
            owner,
            state: HostingState::Active,
            standby,
        }),
    })
}

pub(super) async fn fill(database: &Database) {
    for one in hosts() {
        let hosted = |row: &mut Option<Host>| *row = Some(one.clone());
        host::change(database, EPOCH, &one.record.address, &hosted)
            .await
            .unwrap();
    }
    let guest = hosts()[0].record.address;
    assert!(
        peer::add_guest(database, EPOCH, &cluster_id(PARTNER), guest, 1)
            .await
            .unwrap()
    );
}

pub(super) async fn is_as_filled(database: &Database) {
    let stored = items(host::hosted_addresses(database, None).await);
    assert!(hosts().iter().all(|one| stored.contains(one)), "{stored:?}");
    let guest = hosts()[0].record.address;
    assert!(
        peer::add_guest(database, EPOCH, &cluster_id(PARTNER), guest, 0)
            .await
            .unwrap()
    );
}
