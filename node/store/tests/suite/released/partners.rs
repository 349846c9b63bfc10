//! The archive `partners`: the access that an address derives from its owner's login. The node's
//! `released_partners` serves the rest.

use tim_core::device::DeviceList;
use tim_core::proof::Proof;
use tim_store::{Owner, device, host};
use tim_test_support::fixture;

use super::replicated::open_and_decrypt;
use crate::jobs::items;
use crate::support::{EPOCH, account};

#[tokio::test]
async fn released_origins_and_confirmations_are_kept() {
    for release in fixture::releases_from_with(7, "partners").unwrap() {
        let directory = tempfile::tempdir().unwrap();
        let facts = fixture::extract(&release, "partners", directory.path()).unwrap();

        let (_fresh, _store, home) =
            open_and_decrypt(directory.path(), "alpha", &facts["alpha_storage_key"]).await;
        let mut lists = device::lists(&home, &[(account(&facts["alice"]), EPOCH)])
            .await
            .unwrap();
        // Without the owner's list, a guessed origin would name no device.
        let origin = lists
            .remove(0)
            .unwrap()
            .origin_of("tablet", &DeviceList::default(), 0)
            .unwrap();
        assert_eq!(
            (
                origin.login.proof,
                origin.login.device.as_deref(),
                origin.has_ended
            ),
            (Proof::Password, Some("tablet"), false)
        );

        let (_fresh, _store, standby) =
            open_and_decrypt(directory.path(), "beta", &facts["beta_storage_key"]).await;
        let hosted = items(host::hosted_addresses(&standby, None).await);
        let alice = hosted
            .iter()
            .find(|host| host.record.address.to_string() == facts["alice"]);
        let Owner::Partner(guest) = &alice.unwrap().hosting.as_ref().unwrap().owner else {
            panic!("Alice is no guest");
        };
        let confirmation = guest.confirmation;
        assert!(
            confirmation.key_version > 0 && confirmation.allows_key_login,
            "{confirmation:?}"
        );
        assert_eq!((confirmation.sessions_max, confirmation.is_retired), (10, false));
    }
}
