//! Account profiles.

pub mod events;

use crate::error::Error;
use crate::service::Service;
use tim_core::id::AccountId;
use tim_wire::{Encoding, TimUserBean, WireStruct};

pub use crate::accounts::shown_profile::{attested, profile};

impl Service {
    /// Replaces the fields that `given` has and keeps the others.
    #[crate::boxed]
    pub async fn update_profile(&self, account: &AccountId, given: &TimUserBean) -> Result<(), Error> {
        // The creation time is not stored in the profile, and a client cannot change it.
        let given = TimUserBean {
            create_time: None,
            ..given.clone()
        };
        let given = given.encode_payload(Encoding::Thrift);
        self.accounts.profiles.update(account, &given).await
    }
}
