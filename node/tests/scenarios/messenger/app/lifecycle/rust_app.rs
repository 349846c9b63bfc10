//! An app on the Rust layer. It has the verbs and results of `node/clients/lifecycle/app.ts`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tim_app::{
    Config, Conversation, ConversationId, EncryptionStatus, Error, Event, Item, ItemState, Messenger,
    Options, Outgoing, OutgoingFile, Status, Timeline, TokenError, TokenProvider,
};

use super::script::plain;

/// The time limit of a call whose step names none, in milliseconds.
const AMPLE_MILLIS: u32 = 100_000;

/// The app's identity provider.
struct Issuer {
    secret: &'static str,
    /// The arguments of `open`.
    settings: Value,
    calls: AtomicU64,
}

#[async_trait::async_trait]
impl TokenProvider for Issuer {
    async fn token(&self) -> Result<String, TokenError> {
        let call = self.calls.fetch_add(1, Ordering::Relaxed);
        let options = &self.settings[1];
        if call < options["issuerFailures"].as_u64().unwrap_or(0) {
            let reason = "the issuer is down".to_owned();
            return Err(TokenError::Unavailable { reason });
        }
        let seconds = options["firstTokenSeconds"].as_i64().filter(|_| call == 0);
        let now = tim_environment::clock::unix_time().as_secs().cast_signed();
        let expiry = now + seconds.unwrap_or(3600);
        let claims =
            json!({"iss": "issuer", "aud": "chat", "sub": self.settings[0], "iat": now, "exp": expiry});
        let key = EncodingKey::from_secret(self.secret.as_bytes());
        Ok(jsonwebtoken::encode(&Header::default(), &claims, &key).unwrap())
    }
}

/// Dropping it ends its tasks wherever they are.
pub(super) struct RustApp {
    config: Config,
    issuer: Arc<Issuer>,
    messenger: Option<Arc<Messenger>>,
    shown: BTreeMap<ConversationId, Arc<Timeline>>,
}

impl RustApp {
    pub(super) fn launch(server: &str, directory: &Path, secret: &'static str) -> Self {
        Self {
            config: Config::new(server, directory.join("store").to_str().unwrap(), vec![7; 32]),
            issuer: Arc::new(Issuer {
                secret,
                settings: Value::Null,
                calls: AtomicU64::new(0),
            }),
            messenger: None,
            shown: BTreeMap::new(),
        }
    }

    fn options(&self) -> Options {
        let mut options = Options::default();
        let settings = &self.issuer.settings[1];
        options.durable_events = settings["durableEvents"] == true;
        if settings["login"] == "callback" {
            options.token_provider = Some(Arc::<Issuer>::clone(&self.issuer));
        }
        options
    }

    async fn open(&mut self, settings: Value) -> Result<Arc<Messenger>> {
        self.shown.clear();
        if let Some(previous) = self.messenger.take() {
            previous.close().await;
        }
        let secret = self.issuer.secret;
        let calls = AtomicU64::new(0);
        self.issuer = Arc::new(Issuer {
            secret,
            settings,
            calls,
        });
        let messenger = loop {
            // The tasks of a killed app may still hold the store.
            tokio::time::sleep(Duration::from_millis(1)).await;
            match Messenger::open_with(self.config.clone(), self.options()).await {
                Err(Error::StoreInUse) => {}
                opened => break opened?,
            }
        };
        self.messenger = Some(Arc::clone(&messenger));
        if self.issuer.settings[1]["login"] == "token" {
            messenger.login_with_token(self.issuer.token().await?).await?;
        }
        Ok(messenger)
    }

    pub(super) async fn call(&mut self, verb: &str, arguments: &Value) -> Result<Value> {
        let first = plain(&arguments[0]);
        let millis = |value: &Value| value.as_u64().map_or(AMPLE_MILLIS, |millis| millis as u32);
        if verb == "open" || verb == "login" {
            let messenger = Box::pin(self.open(arguments.clone())).await?;
            if verb == "open" {
                return Ok(Value::Null);
            }
            if arguments[1]["login"].is_null() {
                messenger.login(first, "secret".to_owned()).await?;
            }
            return Ok(json!(messenger.fetch(AMPLE_MILLIS).await?));
        }
        let messenger = self.messenger.clone().context("the app is not open")?;
        match verb {
            "second-window" => drop(Messenger::open(self.config.clone()).await?),
            "suspend" => messenger.suspend().await,
            "resume" => messenger.resume().await,
            "register-push" => messenger.register_push("web".to_owned(), first).await?,
            "set-up-encryption" => messenger.set_up_encryption(first).await?,
            "encrypt" => messenger.encrypt(conversation(&first)).await?,
            "acknowledge" => messenger.acknowledge(first.parse()?).await?,
            "fetch" => return Ok(json!(messenger.fetch(millis(&arguments[0])).await?)),
            "logout" => {
                let options = &arguments[0];
                let logout =
                    messenger.logout_within(options["discardUnsent"] == true, millis(&options["timeoutMs"]));
                return Ok(json!({"deviceRemoved": logout.await?.device_removed}));
            }
            "timeline" | "send" | "edit" | "download" | "load-older" | "mark-read" | "cancel" => {
                let id = conversation(&first);
                let timeline = match self.shown.get(&id) {
                    Some(timeline) => Arc::clone(timeline),
                    None => messenger.timeline(id.clone()).await?,
                };
                if verb == "timeline" {
                    self.shown.insert(id, Arc::clone(&timeline));
                }
                return Box::pin(call_timeline(&timeline, verb, arguments)).await;
            }
            _ => return Box::pin(self.query(&messenger, verb, first)).await,
        }
        Ok(Value::Null)
    }

    async fn query(&self, messenger: &Messenger, verb: &str, argument: String) -> Result<Value> {
        Ok(match verb {
            "status" => json!(match messenger.status() {
                Status::LoginRequired => "loginRequired",
                Status::Connecting => "connecting",
                Status::Online => "online",
                Status::Offline { .. } => "offline",
                Status::Suspended => "suspended",
                Status::StoreFailed { reason } => bail!("{reason}"),
            }),
            "tokens" => json!(self.issuer.calls.load(Ordering::Relaxed)),
            "has-keys" => json!(messenger.encryption_status().await? == EncryptionStatus::Ready),
            "members" => json!(messenger.members(argument).await?),
            "list" => messenger
                .conversations()
                .snapshot()
                .await?
                .iter()
                .map(entry)
                .collect(),
            "peek" => {
                let unread = tim_app::peek_with(self.config.clone(), self.options(), AMPLE_MILLIS).await?;
                unread.iter().map(entry).collect()
            }
            "search" => {
                let found = messenger.search(argument, None, 100, 0).await?;
                found.iter().map(|found| json!(found.item.text)).collect()
            }
            "event" => {
                let stored = messenger.next_stored_event().await?;
                let mut event = match stored.event {
                    Event::Message {
                        conversation, item, ..
                    } => {
                        json!({"type": "message", "chat": name(&conversation), "text": item.text})
                    }
                    Event::FriendRequest { account, .. } => json!({"type": "friendRequest", "from": account}),
                    Event::SendFailed { conversation, .. } => {
                        json!({"type": "sendFailed", "chat": name(&conversation)})
                    }
                    other => json!({"type": format!("{other:?}")}),
                };
                event["position"] = json!(stored.position);
                event
            }
            _ => bail!("unknown verb"),
        })
    }
}

async fn call_timeline(timeline: &Timeline, verb: &str, arguments: &Value) -> Result<Value> {
    let second = plain(&arguments[1]);
    let third = &arguments[2];
    match verb {
        "timeline" => {
            return Ok(timeline.snapshot().await?.items.iter().map(item).collect());
        }
        "send" => {
            let mut message = Outgoing::text(second);
            message.udtype = third["udtype"].as_i64().map(|udtype| udtype as i16);
            message.data = serde_json::from_value(third["data"].clone())?;
            message.extend = serde_json::from_value(third["extend"].clone()).unwrap_or_default();
            message.file = third["file"].as_str().map(|path| OutgoingFile {
                path: path.to_owned(),
                media_type: "application/octet-stream".to_owned(),
            });
            return Ok(json!(timeline.send(message).await?));
        }
        "edit" => return Ok(json!(timeline.edit(second.parse()?, plain(third)).await?)),
        "load-older" => return Ok(json!(timeline.load_older().await?)),
        "download" => timeline.download(second.parse()?, plain(third)).await?,
        "cancel" => timeline.cancel(second.parse()?).await?,
        _ => timeline.mark_read().await?,
    }
    Ok(Value::Null)
}

fn conversation(name: &str) -> ConversationId {
    match name.strip_prefix('#') {
        Some(room) => ConversationId::Room {
            room: room.to_owned(),
        },
        None if name == "system" => ConversationId::System,
        None => ConversationId::Direct {
            account: name.to_owned(),
        },
    }
}

fn name(conversation: &ConversationId) -> String {
    match conversation {
        ConversationId::Direct { account } => account.clone(),
        ConversationId::Room { room } => format!("#{room}"),
        ConversationId::System => "system".to_owned(),
    }
}

fn entry(entry: &Conversation) -> Value {
    let preview = entry.preview.as_ref().map(|item| &item.text);
    json!({"chat": name(&entry.id), "title": entry.title, "preview": preview, "unread": entry.unread,
        "unsent": entry.unsent, "unlisted": entry.is_unlisted, "encrypted": entry.is_encrypted})
}

fn item(item: &Item) -> Value {
    let state = match item.state {
        ItemState::Sent => "sent",
        ItemState::Erased => "erased",
        ItemState::Growing => "growing",
        ItemState::Sending => "sending",
        ItemState::Failed { .. } => "failed",
    };
    let file = item.attachment.as_ref().map(|file| &file.name);
    json!({"state": state, "mid": item.mid, "from": item.sender, "text": item.text, "file": file, "udtype": item.udtype,
        "data": item.data, "extend": item.extend, "failureCode": item.failure_code, "joinRequest": item.join_request})
}
