//! The messenger's use cases, which command 98 and the admin API share.

mod access;
pub mod attachments;
pub mod conversations;
pub mod devices;
mod dispatch;
mod encryption;
pub mod events;
mod history;
mod invitations;
mod moderation;
mod pins;
mod push;
pub mod receipts;

pub use crate::chat::{Chat, Visibility};
pub use crate::content::edit_for_others;
pub use crate::edit::merge_edit;
pub use dispatch::op_name;

use crate::error::Error;
use crate::service::Service;
use tim_core::feature::Feature;

impl Service {
    /// Fails until the cluster's feature level enables the messenger. It does no I/O.
    pub fn require_messenger(&self) -> Result<(), Error> {
        self.require_feature(Feature::Messenger)
    }

    /// Fails until the cluster's feature level enables encryption and push. It does no I/O.
    pub fn require_privacy(&self) -> Result<(), Error> {
        self.require_feature(Feature::Privacy)
    }

    pub(crate) fn require_feature(&self, feature: Feature) -> Result<(), Error> {
        match self.runtime.databases.store().features().enables(feature) {
            true => Ok(()),
            false => Err(Error::FeatureLevelTooLow(feature.level())),
        }
    }
}
