//! The released methods that take the frozen structs of command 98. The client itself uses the complete ones.

use tim_wire::complete;
use tim_wire::extension::{TimConversation, TimRequest, TimResponse};

use crate::messenger::{Chat, Fetcher, Markers};
use crate::private::MailboxConnection;
use crate::{AccountError, Client, RequestError};

impl Client {
    /// Sends any request of command 98 under a new `id`, and returns its response. It is not resent after a
    /// disconnect.
    ///
    /// # Errors
    /// A response with an `error` is [`RequestError::Rejected`].
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, RequestError> {
        Box::pin(self.call_complete(request.into())).await.map(Into::into)
    }
}

impl Fetcher {
    /// Sends a request whose operation is one of [`OPERATIONS`](tim_wire::extension::TimFetch::OPERATIONS).
    ///
    /// # Errors
    /// A response with an `error` is [`AccountError::Refused`]. So is an older server, with 4107.
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, AccountError> {
        Box::pin(self.call_complete(request.into())).await.map(Into::into)
    }
}

impl MailboxConnection {
    /// Sends a request under a new `id`, and returns its response.
    ///
    /// # Errors
    /// A response with an `error` is [`RequestError::Rejected`].
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, RequestError> {
        Box::pin(self.call_complete(request.into())).await.map(Into::into)
    }

    /// Queues a request, and returns its future response. Requests are sent in the order of these calls.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn submit(
        &self,
        request: TimRequest,
    ) -> Result<impl Future<Output = Result<TimResponse, RequestError>> + use<>, RequestError> {
        let response = Box::pin(self.submit_complete(request.into())).await?;
        Ok(async move { response.await.map(Into::into) })
    }
}

impl Chat {
    /// Returns the conversation of a list item.
    #[must_use]
    pub fn of_item(item: &TimConversation) -> Option<Self> {
        Self::named(item.peer.clone(), item.room.clone())
    }
}

impl Markers {
    /// Reads the markers of an item as the server has returned it.
    #[must_use]
    pub fn of(item: &TimConversation) -> Self {
        let mut item = complete::TimConversation::from(item.clone());
        item.read_older_forms();
        Self::of_complete(&item)
    }
}
