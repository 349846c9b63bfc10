//! The webhooks of bots: one row of `tim_token` that never expires. Older nodes move and re-encrypt it like any token.

use super::Databases;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tim_catalogue::{Report, storage};
use tim_core::id::AccountId;
use tim_store::TokenRow;

/// Longer than a login token, so that no login finds the row.
const KEY: &[u8] = b"bot webhooks";

/// A bot's endpoint. It is stored with postcard, so its fields are fixed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BotWebhook {
    pub url: String,
    /// The key of its signatures.
    pub secret: String,
}

/// The endpoints by bot.
pub type BotWebhooks = BTreeMap<AccountId, BotWebhook>;

/// A new row is empty.
fn decode(stored: &[u8]) -> Result<BotWebhooks, Report> {
    if stored.is_empty() {
        return Ok(BotWebhooks::new());
    }
    postcard::from_bytes(stored)
        .map_err(|_| Report::new(&storage::DAMAGED_ROW, "the webhooks of bots are unreadable"))
}

impl Databases {
    /// The ID under which the journal marks a change of the webhooks, like that of an account.
    pub const BOT_WEBHOOKS_ID: &[u8] = KEY;

    #[crate::boxed]
    pub async fn bot_webhooks(&self) -> Result<BotWebhooks, Report> {
        let found = self.at(KEY, false, |database, epoch| async move {
            database.find_token(epoch, KEY, crate::clock::wall_ms()).await
        });
        decode(&found.await?.unwrap_or_default())
    }

    /// Changes the webhooks under their row lock, and returns them as they are afterwards. `change` returns whether to write
    /// them, and may run more than once.
    #[crate::boxed]
    pub async fn change_bot_webhooks(
        &self,
        change: &(dyn Fn(&mut BotWebhooks) -> bool + Send + Sync),
    ) -> Result<BotWebhooks, Report> {
        self.at(KEY, true, |database, epoch| async move {
            database.put_token(epoch, KEY, b"", i64::MAX).await
        })
        .await?;
        let change_row = &|row: &mut TokenRow| {
            let Ok(mut webhooks) = decode(&row.owner) else {
                return false;
            };
            let is_changed = change(&mut webhooks);
            // Writing to a vector cannot fail.
            row.owner = postcard::to_extend(&webhooks, Vec::new()).unwrap_or_default();
            is_changed
        };
        let keys = [KEY.to_vec()];
        let rows = self.of_each(&keys, Vec::as_slice, |database, keys| async move {
            database.change_tokens(&keys, change_row).await
        });
        let row = rows.await?.pop().flatten();
        decode(&row.map(|row| row.owner).unwrap_or_default())
    }
}
