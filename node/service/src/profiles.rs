//! Account profiles.

pub mod events;

use crate::error::Error;
use crate::service::Service;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile::MAX_BYTES;
use tim_core::id::AccountId;
use tim_store::ProfileUpdate;
use tim_wire::{Encoding, ErrorCode, TimUserBean, WireStruct};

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
        match self.runtime.databases.update_profile(account, &given).await? {
            ProfileUpdate::Changed => self.accounts.profiles.profile_changed(account),
            ProfileUpdate::Unchanged => {}
            ProfileUpdate::TooLarge => {
                return Err(Error::Invalid(format!(
                    "nodes.usermap: the profile would exceed {MAX_BYTES} bytes"
                )));
            }
            ProfileUpdate::NameLocked => {
                let detail = "the name comes from the sign-on provider (lock_name): change it there";
                return Err(Error::refused(
                    ErrorCode::PermissionDenied,
                    &REFUSED_BY_A_RULE,
                    detail,
                ));
            }
            ProfileUpdate::NoAccount => return Err(Error::NoSuchAccount),
        }
        Ok(())
    }
}
