//! Account profiles.

pub mod events;

use crate::error::Error;
use crate::network::checkpoint::repeated_profile;
use crate::principal::Principal;
use crate::service::Service;
use tim_config::ProfileField;
use tim_core::id::AccountId;
use tim_wire::{Encoding, TimUserBean, WireStruct};

pub use crate::accounts::shown_profile::{SERVER_KEYS, attested, declared_name, profile};

impl Service {
    /// [`Self::update_profile`] for a user, who may give only the fields in
    /// `accounts.editable_profile_fields`. A `checkpoint` makes it the repetition of an earlier change.
    #[crate::boxed]
    pub async fn update_own_profile(
        &self,
        principal: &Principal,
        given: &TimUserBean,
        checkpoint: Option<&str>,
    ) -> Result<(), Error> {
        // It names every field, so that a new one does not compile without a rule.
        let TimUserBean {
            name,
            nick_name,
            birthday,
            gender,
            cover,
            area,
            create_time: _,
            photo_tid_album,
            extend,
            extra,
        } = given;
        for (field, is_given) in [
            (ProfileField::Name, name.is_some()),
            (ProfileField::Nickname, nick_name.is_some()),
            (ProfileField::Birthday, birthday.is_some()),
            (ProfileField::Gender, gender.is_some()),
            (ProfileField::Cover, cover.is_some()),
            (ProfileField::Area, area.is_some()),
            (ProfileField::Photos, photo_tid_album.is_some()),
            (ProfileField::Extend, extend.is_some()),
            (ProfileField::Extra, extra.is_some()),
        ] {
            if is_given {
                self.access.require_editable(principal, field)?;
            }
        }
        let mut change = encoded(given);
        if let Some(checkpoint) = checkpoint {
            change = repeated_profile(&change, checkpoint)?;
        }
        self.accounts.profiles.update(&principal.account, &change).await
    }

    /// Replaces the fields that `given` has and keeps the others.
    #[crate::boxed]
    pub async fn update_profile(&self, account: &AccountId, given: &TimUserBean) -> Result<(), Error> {
        self.accounts.profiles.update(account, &encoded(given)).await
    }
}

fn encoded(given: &TimUserBean) -> Vec<u8> {
    // The creation time is not stored in the profile, and a client cannot change it.
    let given = TimUserBean {
        create_time: None,
        ..given.clone()
    };
    given.encode_payload(Encoding::Thrift).to_vec()
}
