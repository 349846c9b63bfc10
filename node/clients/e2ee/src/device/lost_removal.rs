//! Repeating a device's removal that has lost to a concurrent removal in another data centre, or to one after
//! a rewind.
//!
//! The stored record then has a reader that a removed device can know, and this device has no record to
//! replace it with. Only the recovery key can sign one.

use super::{Device, Own};
use crate::{Error, Host, RecoveryKey};

/// How long the recovery key stays in memory after a removal.
const KEY_LIFETIME_MS: u64 = 60 * 60 * 1000;

impl<H: Host> Device<H> {
    /// Keeps the key for repeating a removal. It is never saved.
    pub(super) fn hold_key(&mut self, key: &RecoveryKey) {
        self.held_key = Some((key.clone(), self.host.now_ms()));
    }

    pub(super) fn expire_held_key(&mut self) {
        let now_ms = self.host.now_ms();
        self.held_key
            .take_if(|(_, since_ms)| now_ms.abs_diff(*since_ms) >= KEY_LIFETIME_MS);
    }

    /// Without the key, reports the removal to the account's other devices, and fails until the user enters
    /// it on one of them.
    pub(super) async fn repeat_removal(&mut self, own: Option<Own>) -> Result<Own, Error> {
        let Some((key, _)) = self.held_key.clone() else {
            if let Some(own) = own {
                self.upload_vault(&own, &[]).await.ok();
            }
            return Err(Error::RemovalLost(self.account.clone()));
        };
        self.publish_devices(&key, "", None).await?;
        let (stored, record) = self.read_record().await?;
        let own = self.open_vault(stored, record)?;
        self.sign_lists_again(own.signer).await?;
        Ok(own)
    }
}
