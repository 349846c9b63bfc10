//! The webhooks of bots.

use super::Databases;
use std::collections::BTreeMap;
use tim_catalogue::Report;
use tim_core::id::AccountId;
pub use tim_store::token::BotWebhook;
use tim_store::token::{self, BOT_WEBHOOKS_ID};

/// The endpoints by bot.
pub type BotWebhooks = BTreeMap<AccountId, BotWebhook>;

impl Databases {
    #[crate::boxed]
    pub async fn bot_webhooks(&self) -> Result<BotWebhooks, Report> {
        let found = self.at(BOT_WEBHOOKS_ID, false, |database, epoch| async move {
            token::list_items(&database, epoch, BOT_WEBHOOKS_ID).await
        });
        Ok(BotWebhooks::from_iter(found.await?))
    }

    /// Changes the webhooks under their lock, and returns them as they are afterwards. `change` may run more
    /// than once.
    #[crate::boxed]
    pub async fn change_bot_webhooks(
        &self,
        change: &(dyn Fn(&mut BotWebhooks) + Send + Sync),
    ) -> Result<BotWebhooks, Report> {
        let change = &|items: Vec<(AccountId, BotWebhook)>| {
            let mut webhooks = BotWebhooks::from_iter(items);
            change(&mut webhooks);
            Vec::from_iter(webhooks)
        };
        let changed = self.at(BOT_WEBHOOKS_ID, true, |database, epoch| async move {
            token::change_items(&database, epoch, BOT_WEBHOOKS_ID, change).await
        });
        Ok(BotWebhooks::from_iter(changed.await?))
    }
}
