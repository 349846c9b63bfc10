//! The webhooks of bots. Each is served like one more device of its bot, from delivery cursors instead of the
//! outbox.
//!
//! Each bot has a task on its owner node, so an endpoint that fails delays no other. Like a session, a
//! webhook receives events only while its bot has a valid credential.

mod backlog;
mod feed;
mod owned;
mod watch;

use super::request::Poster;
use crate::accounts::credentials::has_bot_credential;
use crate::error::Error;
use crate::service::Service;
use feed::{Feed, Shared};
use owned::Owned;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_catalogue::{Report, node as causes};
use tim_config::{is_address, shown_address};
use tim_core::id::AccountId;
use tim_core::tenant::{Tenant, is_below_share};
use tim_node_runtime::databases::{BotWebhook, BotWebhooks};
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, random};
use tim_wire::ErrorCode;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The size of all IDs, URLs and secrets, which every node holds in memory.
const STORED_BYTES_MAX: usize = 4 << 20;
/// After an event, the journals are read at this interval for a while, so that a dialogue gets quick replies.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(400);
const ACTIVE_FOR: Duration = Duration::from_mins(1);
const URL_BYTES_MAX: usize = 2_048;
/// How soon a new, changed or removed webhook takes effect.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Applies the rule for `webhooks.url`. The error does not quote the URL, which may hold a secret.
pub fn check_url(field: &str, url: &str) -> Result<(), Error> {
    if url.len() <= URL_BYTES_MAX && is_address(url) {
        Ok(())
    } else {
        Err(Error::Invalid(format!(
            "{field}: must be http://HOST/… or https://HOST/…, without a user, a password or a fragment, and at most \
             {URL_BYTES_MAX} bytes"
        )))
    }
}

/// What an administrator sees of a bot's webhook.
#[derive(Debug)]
pub struct WebhookStatus {
    /// The URL's scheme, host and port. The rest may hold a secret.
    pub origin: String,
    /// Whether the bot is blocked or has no valid credential.
    pub is_paused: bool,
}

impl Service {
    /// Returns the status of an account's webhook, if it has one.
    #[crate::boxed]
    pub async fn bot_webhook_status(&self, bot: &AccountId) -> Result<Option<WebhookStatus>, Error> {
        self.accounts.require(bot).await?;
        let databases = &self.runtime.databases;
        let Some(webhook) = databases.bot_webhooks().await?.remove(bot) else {
            return Ok(None);
        };
        let is_blocked = databases.blocked_until(bot).await?.is_some();
        let is_paused = is_blocked || !has_bot_credential(&self.runtime, bot).await?;
        let origin = tim_http::origin(&webhook.url).unwrap_or_default();
        Ok(Some(WebhookStatus { origin, is_paused }))
    }

    /// Sets or replaces a bot's webhook, and returns its new signing secret.
    #[crate::boxed]
    pub async fn set_bot_webhook(&self, bot: &AccountId, url: String) -> Result<String, Error> {
        check_url("url", &url)?;
        self.accounts.require(bot).await?;
        if !self.accounts.records.is_bot(bot).await? {
            let detail = "account: only a bot account has a webhook; create one with POST /api/v1/bots";
            return Err(Error::Invalid(detail.to_owned()));
        }
        let tenant = self.runtime.tenant_of(bot).await?.unwrap_or_default();
        let admitted = self.admit_bot_webhook(bot, &tenant, url).await?;
        self.store_bot_webhook(bot, admitted).await
    }

    /// Checks a webhook against the cluster's limit and its tenant's share, and gives it a secret. The bot
    /// need not exist yet. Concurrent requests can exceed the limit.
    #[crate::boxed]
    pub async fn admit_bot_webhook(
        &self,
        bot: &AccountId,
        tenant: &Tenant,
        url: String,
    ) -> Result<BotWebhook, Error> {
        let databases = &self.runtime.databases;
        let size = |bot: &AccountId, webhook: &BotWebhook| {
            bot.as_bytes().len() + webhook.url.len() + webhook.secret.len()
        };
        let secret = hex::encode(random::bytes::<32>());
        let webhook = BotWebhook { url, secret };
        let all = databases.bot_webhooks().await?;
        let stored = |bot: &AccountId| all.get(bot).map_or(0, |webhook| size(bot, webhook));
        let used: usize = all.keys().map(stored).sum();
        let growth = size(bot, &webhook).saturating_sub(stored(bot));
        let free = STORED_BYTES_MAX.saturating_sub(used);
        let refused = |reached: &str| {
            let detail = format!(
                "{reached} of {STORED_BYTES_MAX} bytes for webhooks' URLs and secrets: remove a webhook, or let \
                 this bot log in with an SDK"
            );
            Error::refused(ErrorCode::OverEntry, &REFUSED_BY_A_RULE, detail)
        };
        if growth > free {
            return Err(refused("the bots have reached the limit"));
        }
        if growth > 0 && self.runtime.config.tenants.enabled && !is_below_share(used, free) {
            let bots: Vec<AccountId> = all.keys().cloned().collect();
            let own = databases.accounts_in(tenant, bots).await?;
            if !is_below_share(own.iter().map(stored).sum(), free) {
                return Err(refused("this tenant's bots have used their share"));
            }
        }
        Ok(webhook)
    }

    /// Stores the result of [`Self::admit_bot_webhook`], and returns its secret.
    #[crate::boxed]
    pub async fn store_bot_webhook(&self, bot: &AccountId, webhook: BotWebhook) -> Result<String, Error> {
        let set = |all: &mut BotWebhooks| {
            all.insert(bot.clone(), webhook.clone());
        };
        self.runtime.databases.change_bot_webhooks(&set).await?;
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
    let change = |all: &mut BotWebhooks| drop(all.remove(bot));
    runtime.databases.change_bot_webhooks(&change).await?;
    Ok(())
}

/// One bot's task. Dropping it ends the task.
struct Running {
    feed: Arc<Feed>,
    _task: JoinSet<()>,
}

impl Running {
    fn start(
        runtime: &Arc<Runtime>,
        shared: &Arc<Shared>,
        poster: Poster,
        bot: AccountId,
        webhook: BotWebhook,
    ) -> Self {
        let feed = Arc::new(Feed {
            runtime: Arc::clone(runtime),
            shared: Arc::clone(shared),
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
    let shared = Arc::<Shared>::default();
    let watches = Arc::clone(&shared.watches);
    runtime.journal.listen(move |_, update| watches.apply(update));
    let feeds = Feeds {
        owned: Owned::new(&runtime),
        poster: None,
        running: BTreeMap::new(),
    };
    let refresh = Periodic::new(&runtime.health, "bot webhook owners", REFRESH_INTERVAL)
        .delayed()
        .run_with(feeds, |feeds, _| feeds.refresh(&runtime, &shared));
    tokio::join!(refresh, read_journals_while_active(&runtime, &shared));
}

async fn read_journals_while_active(runtime: &Runtime, shared: &Shared) {
    loop {
        shared.activity.notified().await;
        let since = Instant::now();
        while since.elapsed() < ACTIVE_FOR {
            tokio::time::sleep(ACTIVE_INTERVAL).await;
            runtime.journal.read_all_now();
        }
    }
}

/// The feeds that this node runs.
struct Feeds {
    owned: Owned,
    poster: Option<Poster>,
    running: BTreeMap<AccountId, Running>,
}

impl Feeds {
    #[crate::boxed]
    async fn refresh(&mut self, runtime: &Arc<Runtime>, shared: &Arc<Shared>) -> Result<(), Report> {
        let timeout = Duration::from_millis(runtime.config.webhooks.timeout_millis);
        let running = &mut self.running;
        if !runtime.databases.delivers_outbound() {
            // The events wait behind the bots' cursors.
            running.clear();
            return Ok(());
        }
        running.retain(|bot, _| owned::owns(runtime, bot));
        let result = self.owned.active(runtime).await.map(|wanted| {
            running.retain(|bot, task| wanted.get(bot) == Some(&task.feed.webhook));
            for (bot, webhook) in wanted {
                let poster = self.poster.get_or_insert_with(|| Poster::new(timeout));
                running
                    .entry(bot.clone())
                    .or_insert_with(|| Running::start(runtime, shared, poster.clone(), bot, webhook));
            }
        });
        runtime.journal.set_urgent(!running.is_empty());
        let problem = running.values().find_map(Running::problem);
        runtime
            .health
            .observe(Component::Webhook("bots"), Effect::Told, problem);
        result
    }
}
