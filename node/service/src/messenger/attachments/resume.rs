//! Authorises the requests of a resumable upload.

use super::Grant;
use crate::attachments::{Continuation, Progress, UploadBody};
use crate::error::{AttachmentError, Error};
use crate::service::Service;
use tim_node_runtime::clock;

impl Service {
    /// Adds to an upload, or returns its offset. Once an upload has begun, it outlasts its ticket's expiry.
    #[crate::boxed]
    pub async fn resume_upload(
        &self,
        ticket: &str,
        request: Continuation,
        body: &mut UploadBody,
    ) -> Result<Progress, Error> {
        let ticket = self.decode(ticket)?;
        self.require_access(&ticket).await?;
        let Grant::Upload(id) = ticket.grant else {
            return Err(AttachmentError::InvalidPath.into());
        };
        let may_begin = ticket.expires_ms >= clock::wall_ms();
        self.require_uploader(&ticket, id).await?;
        let resumed = self
            .attachments
            .resume((&ticket.account, id), may_begin, request, body);
        let progress = resumed.await?;
        if progress.offset == progress.size {
            self.confirm_upload(&ticket, id).await?;
        }
        Ok(progress)
    }
}
