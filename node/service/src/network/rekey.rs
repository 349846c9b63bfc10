//! Lets changes of key epochs reach the conversations of addresses.

use super::Addresses;
use crate::accounts::rekey::{self, Originate};
use crate::draft::Draft;
use crate::error::Error;
use futures::future::BoxFuture;
use std::sync::Arc;

impl Originate for Addresses {
    fn originate(&self, draft: Draft) -> BoxFuture<'_, Result<Draft, Error>> {
        Box::pin(self.finish(draft))
    }
}

impl Addresses {
    /// Finishes interrupted changes of key epochs, of local accounts and addresses. Never returns.
    #[crate::boxed]
    pub async fn resume_rekeys(self: Arc<Self>) {
        rekey::resume(&self.runtime, &*self).await;
    }
}
