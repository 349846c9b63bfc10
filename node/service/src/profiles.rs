//! Account profiles.

pub mod events;

use crate::error::Error;
use crate::service::Service;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_core::id::AccountId;
use tim_store::Account;
use tim_wire::{Encoding, TimUserBean, WireStruct};

/// Maximum size of a stored profile.
pub(crate) const PROFILE_BYTES_MAX: usize = 64 << 10;

/// Returns the stored profile with the account's creation time. An unreadable one counts as empty, so that it can be
/// overwritten.
pub fn profile(account: &Account) -> TimUserBean {
    let stored = TimUserBean::decode_payload(&account.profile.clone().into(), Encoding::Thrift);
    TimUserBean {
        create_time: Some(account.created_ns),
        ..stored.unwrap_or_default()
    }
}

impl Service {
    /// Replaces the fields that `given` has and keeps the others.
    #[crate::boxed]
    pub async fn update_profile(&self, account: &AccountId, given: &TimUserBean) -> Result<(), Error> {
        let is_changed = AtomicBool::new(false);
        let change = |account: &mut Account| {
            let present = profile(account);
            let merged = merged(present.clone(), given);
            let differs = merged != present;
            let merged = merged.encode_payload(Encoding::Thrift);
            let fits = merged.len() <= PROFILE_BYTES_MAX;
            if fits {
                is_changed.fetch_or(differs, Ordering::Relaxed);
                account.profile = merged.to_vec();
            }
            fits
        };
        let changed = self.runtime.databases.change_account(account, &change).await?;
        let now = profile(&changed.ok_or(Error::NoSuchAccount)?);
        if merged(now.clone(), given) != now {
            return Err(Error::Invalid(format!(
                "nodes.usermap: the profile would exceed {PROFILE_BYTES_MAX} bytes"
            )));
        }
        if is_changed.load(Ordering::Relaxed) {
            self.accounts.profile_changed(account);
        }
        Ok(())
    }
}

fn merged(present: TimUserBean, given: &TimUserBean) -> TimUserBean {
    let given = given.clone();
    TimUserBean {
        name: given.name.or(present.name),
        nick_name: given.nick_name.or(present.nick_name),
        birthday: given.birthday.or(present.birthday),
        gender: given.gender.or(present.gender),
        cover: given.cover.or(present.cover),
        area: given.area.or(present.area),
        // A client cannot change this.
        create_time: present.create_time,
        photo_tid_album: given.photo_tid_album.or(present.photo_tid_album),
        extend: given.extend.or(present.extend),
        extra: given.extra.or(present.extra),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn given_fields_replace_and_absent_ones_stay() {
        let text = |text: &str| Some(text.to_owned());
        let present = TimUserBean {
            name: text("Alice"),
            area: text("here"),
            create_time: Some(7),
            ..TimUserBean::default()
        };
        let given = TimUserBean {
            area: text("there"),
            gender: Some(1),
            create_time: Some(99),
            ..TimUserBean::default()
        };
        let wanted = TimUserBean {
            area: text("there"),
            gender: Some(1),
            ..present.clone()
        };
        assert_eq!(merged(present, &given), wanted);
    }
}
