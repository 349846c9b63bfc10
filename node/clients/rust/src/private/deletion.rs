//! Deleting an account together with its mailboxes, which the server does not know.

use std::time::Duration;

use futures::future::join_all;
use tim_e2ee::HostError;
use tim_e2ee::private::Mailboxes;
use tim_wire::extension::{TimRequest, TimResponse};
use tim_wire::{Encoding, ErrorCode, WireStruct as _};
use tokio::time::timeout;

use super::{MailboxConnection, PrivateOptions, target};
use crate::encryption::Encryption;
use crate::{RequestError, Server};

const VAULT_WAIT_MAX: Duration = Duration::from_secs(5);
const DELETION_MAX: Duration = Duration::from_secs(15);
/// Requests in flight per cluster.
const BATCH_SIZE: usize = 16;

impl Encryption {
    /// Like [`Client::delete_account`](crate::Client::delete_account), and then deletes the mailboxes of the
    /// account's [private contacts](crate::private), for at most 15 s. Returns the URLs of the clusters where
    /// some may remain until they expire.
    ///
    /// # Errors
    /// As [`Client::delete_account`](crate::Client::delete_account). No mailbox was deleted.
    pub async fn delete_account(
        &self,
        name: &str,
        password: &str,
        options: PrivateOptions,
    ) -> Result<Vec<String>, RequestError> {
        let clusters = {
            let mut device = self.device().await;
            // The vault has the other devices' contacts. If it cannot be read, this device's copy has to do.
            let _ = timeout(VAULT_WAIT_MAX, device.sync()).await;
            device.private_mailboxes()
        };
        let own = self.client().servers();
        // The account goes first, so that a refusal loses nothing and no other device replaces a deleted
        // mailbox.
        self.client().delete_account(name, password).await?;
        let mut deletions = Vec::new();
        for mailboxes in &clusters {
            deletions.push(timeout(DELETION_MAX, delete(mailboxes, &own, &options)));
        }
        let results = join_all(deletions).await;
        let failed = (clusters.iter().zip(results)).filter(|(_, result)| !matches!(result, Ok(Ok(()))));
        Ok(failed.map(|(mailboxes, _)| mailboxes.url().to_owned()).collect())
    }
}

/// A refusal does not stop the other deletions.
#[tim_macros::boxed]
async fn delete(mailboxes: &Mailboxes, own: &[Server], options: &PrivateOptions) -> Result<(), HostError> {
    let server = target::server_at(mailboxes.url(), own, options.tls.as_ref())?;
    let connection = MailboxConnection::open_any(server, drop).await?;
    let info = TimResponse {
        mailbox_info: Some(connection.info().clone()),
        ..TimResponse::default()
    };
    let requests = mailboxes.deletions(&String::from_utf8_lossy(&info.encode_payload(Encoding::Json)))?;
    let mut result = Ok(());
    for batch in requests.chunks(BATCH_SIZE) {
        let mut responses = Vec::new();
        for request in batch {
            let request = TimRequest::decode_payload(&request.clone().into(), Encoding::Json)?;
            responses.push(connection.submit(request).await?);
        }
        for response in responses {
            match response.await {
                Ok(_) => {}
                Err(RequestError::Rejected(why))
                    if matches!(why.code(), Some(ErrorCode::NotExist | ErrorCode::Cancelled)) => {}
                Err(error) => result = Err(error),
            }
        }
    }
    Ok(result?)
}
