//! Account profiles.

pub mod events;

use crate::accounts::bots::is_bot;
use crate::error::Error;
use crate::service::Service;
use tim_core::border::account::profile::MAX_BYTES;
use tim_core::id::AccountId;
use tim_store::{Account, ProfileUpdate};
use tim_wire::extension::message::BOT;
use tim_wire::extension::profile::DELETED;
use tim_wire::{Encoding, TimUserBean, WireStruct};

/// Returns the stored profile with the account's creation time, and with the mark of a bot only if it is one.
/// An unreadable profile counts as empty, so that it can be overwritten.
pub fn profile(account: &Account) -> TimUserBean {
    let stored = TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift);
    let mut shown = stored.unwrap_or_default();
    shown.create_time = Some(account.created_ns);
    if let Some(extend) = &mut shown.extend {
        extend.remove(DELETED);
    }
    if is_bot(account) {
        let extend = shown.extend.get_or_insert_default();
        extend.insert(BOT.to_owned(), "1".to_owned());
    } else if let Some(extend) = &mut shown.extend {
        extend.remove(BOT);
    }
    shown
}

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
            ProfileUpdate::Changed => self.accounts.profile_changed(account),
            ProfileUpdate::Unchanged => {}
            ProfileUpdate::TooLarge => {
                return Err(Error::Invalid(format!(
                    "nodes.usermap: the profile would exceed {MAX_BYTES} bytes"
                )));
            }
            ProfileUpdate::NoAccount => return Err(Error::NoSuchAccount),
        }
        Ok(())
    }
}
