//! The setup of end-to-end encryption. Sending and receiving then need no further calls.

use tim_client::encryption::{self, RecoveryKey, Status};

use super::Messenger;
use crate::state::State;
use crate::{ConversationId, Device, EncryptionStatus, Identity, Result, Trust};

/// Returns a new recovery key. Let the user save it before [`Messenger::set_up_encryption`].
#[must_use]
#[cfg_attr(feature = "uniffi", uniffi::export)]
pub fn generate_recovery_key() -> String {
    RecoveryKey::generate().to_string()
}

/// These calls need a connection.
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns whether this device can use end-to-end encryption.
    pub async fn encryption_status(&self) -> Result<EncryptionStatus> {
        let link = self.core.link()?;
        let status = link.encryption.device().await.sync().await?;
        Ok(match status {
            Status::NotSetUp => EncryptionStatus::NotSetUp,
            Status::Ready => EncryptionStatus::Ready,
            Status::NeedsRecoveryKey | Status::Removed => EncryptionStatus::NeedsRecoveryKey,
        })
    }

    /// Creates the account's identity from a recovery key, or adds this device to the identity that the key
    /// has created.
    pub async fn set_up_encryption(&self, recovery_key: String) -> Result<()> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        let name = &self.core.config.device_name;
        let mut device = link.encryption.device().await;
        match device.sync().await? {
            Status::NotSetUp => device.create(&key, name).await?,
            Status::Ready => {}
            Status::NeedsRecoveryKey | Status::Removed => device.add_device(&key, name).await?,
        }
        // Unreadable messages may now be readable.
        self.core.shared.write(State::verify_again).await
    }

    /// Replaces the account's identity with that of a new recovery key, after the old one is lost.
    ///
    /// Other devices need the new key, and contacts must accept the change. Only history that a device could
    /// read stays readable.
    pub async fn reset_encryption(&self, recovery_key: String) -> Result<()> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        let mut device = link.encryption.device().await;
        device.reset(&key, &self.core.config.device_name).await?;
        self.core.shared.write(State::verify_again).await
    }

    /// Returns the text that contacts compare to verify this account, once the device has keys.
    pub async fn fingerprint(&self) -> Result<Option<String>> {
        Ok(self.core.link()?.encryption.device().await.fingerprint())
    }

    /// Encrypts a conversation for good. A room must be new, private and founded by this account.
    pub async fn encrypt(&self, conversation: ConversationId) -> Result<()> {
        Ok(self.core.link()?.encryption.enable(&conversation.chat()?).await?)
    }

    /// Returns an account's identity, unless it has not set up encryption.
    pub async fn identity(&self, account: String) -> Result<Option<Identity>> {
        let link = self.core.link()?;
        let contact = link.encryption.device().await.contact(&account).await?;
        Ok(contact.map(|contact| Identity {
            fingerprint: contact.fingerprint,
            trust: match contact.trust {
                encryption::Trust::Unverified => Trust::Unverified,
                encryption::Trust::Verified => Trust::Verified,
                encryption::Trust::Changed => Trust::Changed,
            },
        }))
    }

    /// Accepts the identity with this fingerprint. Set `is_verified` if the user has compared it with its
    /// owner.
    pub async fn trust_identity(
        &self,
        account: String,
        fingerprint: String,
        is_verified: bool,
    ) -> Result<()> {
        let link = self.core.link()?;
        let mut device = link.encryption.device().await;
        if is_verified {
            Ok(device.verify(&account, &fingerprint).await?)
        } else {
            Ok(device.accept(&account, &fingerprint).await?)
        }
    }

    /// Returns the devices that can read this account's encrypted messages, oldest first.
    pub async fn encryption_devices(&self) -> Result<Vec<Device>> {
        let link = self.core.link()?;
        let devices = link.encryption.device().await.devices().await?.into_iter();
        let devices = devices.map(|device| Device {
            id: device.id,
            name: device.name,
            is_current: device.current,
        });
        Ok(devices.collect())
    }

    /// Logs another device out, and stops it from reading later messages.
    pub async fn remove_encryption_device(&self, recovery_key: String, id: String) -> Result<()> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        let mut device = link.encryption.device().await;
        Ok(device.remove_device(&key, &id).await?)
    }
}
