//! An administrator's statement that this cluster replaces its original, or is the original.

use crate::Service;
use tim_catalogue::Report;

impl Service {
    /// Turns outbound delivery on, and makes this cluster the owner of its attachment store. Safe to repeat.
    ///
    /// # Errors
    /// A database or the store fails. Delivery may be on nevertheless.
    #[crate::boxed]
    pub async fn take_over(&self) -> Result<(), Report> {
        let identity = self.runtime.databases.replace_original().await?;
        self.attachments.transfer_store(identity).await?;
        tracing::info!("this cluster has taken over: it owns its attachment store, and delivers events");
        Ok(())
    }
}
