//! Fills an upload with the content of another attachment.
//!
//! The copy has its own file, key and record, so deletion, backups and key rotation treat it like any upload.

use super::{Attachments, Download, Permit};
use crate::error::Error;
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::{Arc, OnceLock};
use tim_store::attachment::Attachment;

impl Attachments {
    /// Streams `source` into a reserved attachment. A failure deletes the reservation, even if the future has
    /// been dropped.
    #[crate::boxed]
    pub(crate) async fn fill_from(
        self: &Arc<Self>,
        (permit, source): (Permit, Download),
        reserved: Attachment,
    ) -> Result<(), Error> {
        let this = Arc::clone(self);
        let task = tokio::spawn(async move {
            let _permit = permit;
            let owner = reserved.owner.clone();
            let id = reserved.id;
            let filled = this.transfer(&source, reserved).await;
            if filled.is_err() {
                // If this fails too, the sweep deletes it.
                _ = this.cancel(&owner, id).await;
            }
            filled
        });
        let stopped = |_| Err(Error::overloaded("the node is stopping: try again"));
        task.await.unwrap_or_else(stopped)
    }

    #[crate::boxed]
    async fn transfer(self: &Arc<Self>, source: &Download, reserved: Attachment) -> Result<(), Error> {
        let content = self.read(source, 0..source.size).await?;
        // An upload reports any failure of its body as a broken connection.
        let cause = Arc::new(OnceLock::new());
        let failure = Arc::clone(&cause);
        let keep_cause = move |error: Error| {
            failure.get_or_init(|| error);
            std::io::Error::from(std::io::ErrorKind::UnexpectedEof)
        };
        let mut body = content.map_err(keep_cause).boxed();
        let received = self.receive_reserved(reserved, &mut body).await.map(drop);
        received.map_err(|error| cause.get().cloned().unwrap_or(error))
    }
}
