//! The webhooks that this node serves. It reads their rows only after a change.

use super::remove;
use crate::accounts::records::is_bot;
use crate::invalidations::AccountInvalidations;
use std::collections::HashMap;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::AccountId;
use tim_node_runtime::databases::BotWebhooks;
use tim_node_runtime::{Runtime, clock};
use tim_store::AccountRow;
use tim_store::token::BOT_WEBHOOKS_ID;

/// The bots whose rows, with their pictures, are read at once.
const BOTS_PER_READ: usize = 256;

pub(super) struct Owned {
    invalidations: AccountInvalidations,
    /// Those of the whole cluster, or `None` if they must be read.
    all: Option<BotWebhooks>,
    /// The bots that are known to exist, with the end of their block in Unix milliseconds, or 0.
    blocked_until_ms: HashMap<AccountId, i64>,
}

pub(super) fn owns(runtime: &Runtime, bot: &AccountId) -> bool {
    runtime.takes_logins() && runtime.owns(Duty::BotWebhook(bot))
}

impl Owned {
    pub(super) fn new(runtime: &Runtime) -> Self {
        Self {
            invalidations: AccountInvalidations::listen(runtime),
            all: None,
            blocked_until_ms: HashMap::new(),
        }
    }

    /// Returns the webhooks of this node's bots that are not blocked, and removes those of deleted bots.
    #[crate::boxed]
    pub(super) async fn active(&mut self, runtime: &Runtime) -> Result<BotWebhooks, Report> {
        let invalidated = self.invalidations.take();
        self.blocked_until_ms
            .retain(|bot, _| !invalidated.contains(bot.as_bytes()));
        self.all.take_if(|_| invalidated.contains(BOT_WEBHOOKS_ID));
        if self.all.is_none() && runtime.takes_logins() {
            self.all = Some(runtime.databases.bot_webhooks().await?);
        }
        let mut webhooks = BotWebhooks::new();
        for (bot, webhook) in self.all.iter().flatten().filter(|(bot, _)| owns(runtime, bot)) {
            webhooks.insert(bot.clone(), webhook.clone());
        }
        self.blocked_until_ms.retain(|bot, _| webhooks.contains_key(bot));
        let mut unknown: Vec<AccountId> = webhooks.keys().cloned().collect();
        unknown.retain(|bot| !self.blocked_until_ms.contains_key(bot));
        for bots in unknown.chunks(BOTS_PER_READ) {
            self.check(runtime, bots.to_vec()).await?;
        }
        webhooks.retain(|bot, _| {
            self.blocked_until_ms
                .get(bot)
                .is_some_and(|until_ms| *until_ms <= clock::wall_ms())
        });
        Ok(webhooks)
    }

    async fn check(&mut self, runtime: &Runtime, bots: Vec<AccountId>) -> Result<(), Report> {
        let rows = runtime.databases.find_accounts(&bots).await?;
        let blocked = runtime.databases.are_blocked(&bots).await?;
        for ((bot, row), is_blocked) in bots.into_iter().zip(rows).zip(blocked) {
            // After a rewind, a person can have the name of a bot that may still return.
            if !row.account().is_some_and(is_bot) {
                if matches!(row, AccountRow::Deleted) || runtime.databases.trusts_absence() {
                    remove(runtime, &bot).await?;
                }
                continue;
            }
            let until_ms = if is_blocked {
                runtime.databases.blocked_until(&bot).await?
            } else {
                None
            };
            self.blocked_until_ms.insert(bot, until_ms.unwrap_or(0));
        }
        Ok(())
    }
}
