//! The webhooks of bots. Each is served like one more device of its bot, from delivery cursors instead of the outbox.
//!
//! One node runs a task per bot, so an endpoint that fails delays no other.

mod backlog;
mod feed;

use super::request::Poster;
use crate::error::Error;
use crate::service::Service;
use feed::Feed;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_catalogue::{Report, node as causes};
use tim_config::{is_address, shown_address};
use tim_core::id::AccountId;
use tim_node_runtime::databases::{BotWebhook, BotWebhooks};
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::{Runtime, random};
use tim_wire::ErrorCode;
use tokio::task::JoinSet;

/// The most bots with a webhook, because each polls its conversations.
const WEBHOOKS_MAX: usize = 100;
const URL_BYTES_MAX: usize = 2_048;
/// How soon a new, changed or removed webhook takes effect.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Applies the rule for `webhooks.url`. The error does not quote the URL, which may hold a secret.
pub fn check_url(field: &str, url: &str) -> Result<(), Error> {
    match url.len() <= URL_BYTES_MAX && is_address(url) {
        true => Ok(()),
        false => Err(Error::Invalid(format!(
            "{field}: must be http://HOST/… or https://HOST/…, without a user, a password or a fragment, and at most \
             {URL_BYTES_MAX} bytes"
        ))),
    }
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Service {
    /// Sets or replaces a bot's webhook, and returns its new signing secret.
    #[crate::boxed]
    pub async fn set_bot_webhook(&self, bot: &AccountId, url: String) -> Result<String, Error> {
        check_url("url", &url)?;
        self.accounts.require(bot).await?;
        if !self.accounts.is_bot(bot).await? {
            let detail = "account: only a bot account has a webhook; create one with POST /api/v1/bots";
            return Err(Error::Invalid(detail.to_owned()));
        }
        let secret = hexadecimal(&random::bytes::<32>());
        let webhook = BotWebhook { url, secret };
        let set = |all: &mut BotWebhooks| {
            let fits = all.len() < WEBHOOKS_MAX || all.contains_key(bot);
            if fits {
                all.insert(bot.clone(), webhook.clone());
            }
            fits
        };
        let all = self.runtime.databases.change_bot_webhooks(&set).await?;
        if !all.contains_key(bot) {
            let detail = format!(
                "{WEBHOOKS_MAX} bots have a webhook already: remove one, or let this bot log in with an SDK"
            );
            return Err(Error::refused(ErrorCode::OverEntry, &REFUSED_BY_A_RULE, detail));
        }
        Ok(webhook.secret)
    }

    /// Removes an account's webhook, if it has one.
    #[crate::boxed]
    pub async fn remove_bot_webhook(&self, bot: &AccountId) -> Result<(), Error> {
        self.accounts.require(bot).await?;
        Ok(remove(&self.runtime, bot).await?)
    }
}

async fn remove(runtime: &Runtime, bot: &AccountId) -> Result<(), Report> {
    let change = |all: &mut BotWebhooks| all.remove(bot).is_some();
    runtime.databases.change_bot_webhooks(&change).await?;
    Ok(())
}

/// One bot's task. Dropping it ends the task.
struct Running {
    feed: Arc<Feed>,
    _task: JoinSet<()>,
}

impl Running {
    fn start(runtime: &Arc<Runtime>, poster: Poster, bot: AccountId, webhook: BotWebhook) -> Self {
        let feed = Arc::new(Feed {
            runtime: Arc::clone(runtime),
            poster,
            bot,
            webhook,
            failure: Mutex::default(),
        });
        let mut task = JoinSet::new();
        task.spawn(Arc::clone(&feed).serve());
        Self { feed, _task: task }
    }

    fn problem(&self) -> Option<Report> {
        let failure = self.feed.failure.lock().clone()?;
        let observed = format!("{}: {failure}", shown_address(&self.feed.webhook.url));
        Some(Report::new(&causes::BOT_WEBHOOK_FAILS, observed))
    }
}

/// Serves the webhooks while this node owns them, until the process ends.
#[crate::boxed]
pub async fn run(runtime: Arc<Runtime>) {
    let timeout = Duration::from_millis(runtime.config.webhooks.timeout_millis);
    let mut poster: Option<Poster> = None;
    let mut running: BTreeMap<AccountId, Running> = BTreeMap::new();
    loop {
        tokio::time::sleep(REFRESH_INTERVAL).await;
        let wanted = match runtime.takes_logins() && runtime.owns(b"bot webhooks") {
            true => Box::pin(active(&runtime)).await,
            false => Ok(BotWebhooks::new()),
        };
        // A database's outage is reported elsewhere.
        if let Ok(wanted) = wanted {
            running.retain(|bot, task| wanted.get(bot) == Some(&task.feed.webhook));
            for (bot, webhook) in wanted {
                let poster = poster.get_or_insert_with(|| Poster::new(timeout));
                running
                    .entry(bot.clone())
                    .or_insert_with(|| Running::start(&runtime, poster.clone(), bot, webhook));
            }
        }
        let problem = running.values().find_map(Running::problem);
        runtime
            .health
            .observe(Component::Webhook("bots"), Effect::Told, problem);
    }
}

/// Returns the webhooks of the bots that are not blocked, and removes those of deleted bots.
async fn active(runtime: &Runtime) -> Result<BotWebhooks, Report> {
    let mut webhooks = runtime.databases.bot_webhooks().await?;
    if webhooks.is_empty() {
        return Ok(webhooks);
    }
    let bots: Vec<AccountId> = webhooks.keys().cloned().collect();
    let stamps = runtime.databases.security_stamps(&bots).await?;
    let blocked = runtime.databases.are_blocked(&bots).await?;
    for ((bot, stamp), is_blocked) in bots.into_iter().zip(stamps).zip(blocked) {
        if stamp.is_none() {
            remove(runtime, &bot).await?;
        }
        if stamp.is_none() || is_blocked {
            webhooks.remove(&bot);
        }
    }
    Ok(webhooks)
}
