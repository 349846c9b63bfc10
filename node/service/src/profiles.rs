//! Account profiles.

pub mod events;

use crate::accounts::bots::is_bot;
use crate::error::Error;
use crate::service::Service;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::border::account::profile::{Attested, MAX_BYTES};
use tim_core::id::AccountId;
use tim_store::{ADDRESS_CREDENTIAL, Account, ProfileUpdate};
use tim_wire::extension::message::BOT;
use tim_wire::extension::profile::{DEACTIVATED, DELETED, HANDLE, NAME_LOCKED};
use tim_wire::{Encoding, ErrorCode, TimUserBean, WireStruct};

/// Returns the stored profile with the account's creation time. The keys that only the server sets have their
/// true values. An unreadable profile counts as empty, so that it can be overwritten.
pub fn profile(account: &Account) -> TimUserBean {
    let stored = TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift);
    let mut shown = stored.unwrap_or_default();
    shown.create_time = Some(account.created_ns);
    let attested = attested(account);
    let flag = |is_set: bool| is_set.then(|| "1".to_owned());
    for (key, value) in [
        (DELETED, None),
        (BOT, flag(is_bot(account))),
        (HANDLE, attested.handle),
        (NAME_LOCKED, flag(attested.locked_name.is_some())),
        (DEACTIVATED, flag(attested.is_deactivated)),
    ] {
        match value {
            Some(value) => shown.extend.get_or_insert_default().insert(key.to_owned(), value),
            None => shown.extend.as_mut().and_then(|extend| extend.remove(key)),
        };
    }
    shown
}

/// Returns what a sign-on provider has stated about an account. An address has nothing, because another
/// cluster may have written its profile.
pub fn attested(account: &Account) -> Attested {
    if account.password_hash == ADDRESS_CREDENTIAL {
        Attested::default()
    } else {
        Attested::of(&account.profile)
    }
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
