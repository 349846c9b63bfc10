//! The messenger's use cases, which command 98 and the admin API share.

mod access;
pub mod attachments;
pub mod conversations;
pub mod devices;
mod dispatch;
pub mod events;
mod history;
mod moderation;
pub mod receipts;

pub use crate::chat::{Chat, Visibility};
pub use crate::content::{edit_for_others, merge_edit};
pub use dispatch::op_name;

use crate::error::Error;
use crate::service::Service;
use tim_core::feature::Feature;

impl Service {
    /// Fails until the cluster's feature level enables the messenger. It does no I/O.
    pub fn require_messenger(&self) -> Result<(), Error> {
        let features = self.runtime.databases.store().features();
        match features.enables(Feature::Messenger) {
            true => Ok(()),
            false => Err(Error::FeatureLevelTooLow(Feature::Messenger.level())),
        }
    }
}
