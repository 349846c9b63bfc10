//! Login tokens. Any node can redeem a token that another has issued, once.

use super::Databases;
use super::token_record::TokenRecord;
use tim_catalogue::Report;
use tim_store::TokenRow;
use tim_store::expiring_record::{self, ExpiringRecord, RecordChange};
use tim_store::token::{self, TokenChange};
use tim_wire::LoginToken;

impl Databases {
    /// Stores an unused token.
    #[crate::boxed]
    pub async fn put_token(
        &self,
        token: LoginToken,
        record: &TokenRecord,
        expires_ms: i64,
    ) -> Result<(), Report> {
        let bytes = token.number().to_be_bytes();
        let owner = &record.encode();
        self.at(&bytes, true, move |database, epoch| async move {
            token::put(&database, epoch, &bytes, owner, expires_ms).await
        })
        .await
    }

    /// Returns the record of an unused token that has not expired, without redeeming it.
    #[crate::boxed]
    pub async fn find_token(&self, token: LoginToken) -> Result<Option<TokenRecord>, Report> {
        let bytes = token.number().to_be_bytes();
        let found = self.at(&bytes, false, move |database, epoch| async move {
            token::find(&database, epoch, &bytes, crate::clock::wall_ms()).await
        });
        // An undecodable record counts as missing. Tokens are short-lived, and the client requests another.
        Ok(found.await?.and_then(|owner| TokenRecord::decode(&owner)))
    }

    /// Returns the record of a used token that has not expired.
    #[crate::boxed]
    pub async fn find_used_token(&self, token: LoginToken) -> Result<Option<TokenRecord>, Report> {
        let bytes = token.number().to_be_bytes();
        let found = self.at(&bytes, false, move |database, epoch| async move {
            token::find_used(&database, epoch, &bytes, crate::clock::wall_ms()).await
        });
        Ok(found.await?.and_then(|owner| TokenRecord::decode(&owner)))
    }

    /// Changes distinct tokens under their locks and returns each row as it is afterwards.
    #[crate::boxed]
    pub async fn change_tokens(
        &self,
        tokens: &[LoginToken],
        change: &TokenChange<'_>,
    ) -> Result<Vec<Option<TokenRow>>, Report> {
        let keys: Vec<Vec<u8>> = tokens
            .iter()
            .map(|token| token.number().to_be_bytes().to_vec())
            .collect();
        self.of_each(&keys, Vec::as_slice, |database, asked| async move {
            token::change(&database, &asked, change).await
        })
        .await
    }

    /// Changes the row that holds the response to a request with an idempotency key, and returns it.
    #[crate::boxed]
    pub async fn change_replay(
        &self,
        id: &[u8; 32],
        change: &RecordChange<'_>,
    ) -> Result<ExpiringRecord, Report> {
        self.at(id, true, move |database, epoch| async move {
            expiring_record::change_idempotent_request(&database, epoch, id, change).await
        })
        .await
    }

    /// Redeems a token. Returns `false` if it has been used or has expired.
    #[crate::boxed]
    pub async fn take_token(&self, token: LoginToken) -> Result<bool, Report> {
        let bytes = token.number().to_be_bytes();
        self.at(&bytes, true, move |database, epoch| async move {
            token::take(&database, epoch, &bytes, crate::clock::wall_ms()).await
        })
        .await
    }
}
