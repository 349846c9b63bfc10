//! `tim_e2ee::Device` on a host that is written in JavaScript.

use serde::{Deserialize, Serialize};
use serde_json::to_string;
use tim_e2ee::network::{self, HostChoice, Join, JoinMode, Replace, StandbyChoice, StandbyLogin};
use tim_e2ee::private::{self, MailboxHost, Mailboxes};
use tim_e2ee::{Chat, Content, Decrypted, Host, HostError, Incoming, State};
use wasm_bindgen::prelude::*;

use crate::Failure;

#[wasm_bindgen]
extern "C" {
    /// The object that sends a device's requests and stores its state.
    pub type JsHost;

    #[wasm_bindgen(method, catch, js_name = call)]
    async fn js_call(this: &JsHost, request: &str) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, js_name = save)]
    async fn js_save(this: &JsHost, state: Vec<u8>) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, js_name = url)]
    fn js_url(this: &JsHost) -> String;

    #[wasm_bindgen(method, catch, js_name = mailboxInfo)]
    async fn js_mailbox_info(this: &JsHost, url: &str) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, js_name = callMailbox)]
    async fn js_call_mailbox(this: &JsHost, url: &str, request: &str) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(method, catch, js_name = put)]
    async fn js_put(this: &JsHost, url: &str, key: &str, request: &str) -> Result<JsValue, JsValue>;

    #[wasm_bindgen(js_namespace = Date)]
    fn now() -> f64;
}

/// The JavaScript side keeps the cause and reports that instead.
const HOST_FAILED: &str = "the request or the key store failed";

fn text_of(response: Result<JsValue, JsValue>) -> Result<String, HostError> {
    Ok(response
        .ok()
        .and_then(|text| text.as_string())
        .ok_or(HOST_FAILED)?)
}

impl Host for JsHost {
    async fn call(&self, request: String) -> Result<String, HostError> {
        text_of(self.js_call(&request).await)
    }

    async fn save(&self, state: Vec<u8>) -> Result<(), HostError> {
        Ok(self.js_save(state).await.map(drop).or(Err(HOST_FAILED))?)
    }

    fn now_ms(&self) -> u64 {
        now() as u64
    }
}

impl MailboxHost for JsHost {
    fn url(&self) -> String {
        self.js_url()
    }

    async fn mailbox_info(&self, url: &str) -> Result<String, HostError> {
        text_of(self.js_mailbox_info(url).await)
    }

    async fn call_mailbox(&self, url: &str, request: String) -> Result<String, HostError> {
        text_of(self.js_call_mailbox(url, &request).await)
    }

    async fn put(&self, url: &str, key: &str, request: String) -> Result<String, HostError> {
        text_of(self.js_put(url, key, &request).await)
    }
}

/// The arguments of all operations. One struct compiles to much less code than an enum.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Arguments {
    recovery_key: String,
    name: String,
    id: String,
    account: String,
    accounts: Vec<String>,
    fingerprint: String,
    room: String,
    chat: Option<Chat>,
    content: Content,
    incoming: Vec<Incoming>,
    live: bool,
    mid: i64,
    message_id: Option<i64>,
    mode: JoinMode,
    invitation: Option<String>,
    source: Option<Vec<u8>>,
    /// A cluster ID, or empty for none.
    standby: Option<String>,
    /// A cluster ID, or empty for the host that does not respond.
    replace: Option<String>,
    login: Option<StandbyLogin>,
    contact: String,
    text: String,
    reply_to: Option<String>,
    before: Option<String>,
    limit: Option<usize>,
    url: String,
}

impl Arguments {
    fn choice(&self) -> HostChoice<'_> {
        let standby = match self.standby.as_deref() {
            None => StandbyChoice::Default,
            Some("") => StandbyChoice::None,
            Some(id) => StandbyChoice::Partner(id),
        };
        let replace = match self.replace.as_deref() {
            None => Replace::None,
            Some("") => Replace::Unreachable,
            Some(id) => Replace::Host(id),
        };
        HostChoice::default().standby(standby).replace(replace)
    }
}

/// A result of `decrypt`, and the sentence that explains an unreadable one.
#[derive(Serialize)]
struct Explained {
    decrypted: Decrypted,
    explanation: Option<String>,
}

impl From<Decrypted> for Explained {
    fn from(decrypted: Decrypted) -> Self {
        let explanation = match &decrypted {
            Decrypted::Unreadable { reason } => Some(reason.to_string()),
            _ => None,
        };
        Self {
            decrypted,
            explanation,
        }
    }
}

/// One device of one account.
#[wasm_bindgen]
pub struct Device(tim_e2ee::Device<JsHost>);

#[wasm_bindgen]
impl Device {
    /// Restores the device from `state`, or creates one with the ID `device_id`.
    #[wasm_bindgen(constructor)]
    pub fn new(
        host: JsHost,
        account: &str,
        device_id: &str,
        state: Option<Vec<u8>>,
    ) -> Result<Device, Failure> {
        let state = state.map_or_else(|| Ok(State::new(device_id)), |bytes| State::parse(&bytes))?;
        Ok(Self(tim_e2ee::Device::new(host, account, state)?))
    }

    /// Repairs what a rewind of the server has lost, and returns the status as JSON, as the operation `sync`
    /// does.
    pub async fn rewound(&mut self) -> Result<String, Failure> {
        Ok(to_string(&self.0.rewound().await?)?)
    }

    /// Calls the method that `operation` names. Await each call before making the next.
    pub async fn run(&mut self, operation: String, json: String) -> Result<String, Failure> {
        let it: Arguments = serde_json::from_slice(json.as_bytes())?;
        let device = &mut self.0;
        let key = || it.recovery_key.parse();
        match (operation.as_str(), &it.chat) {
            ("sync", _) => return Ok(to_string(&device.sync().await?)?),
            ("fingerprint", _) => return Ok(to_string(&device.fingerprint())?),
            ("devices", _) => return Ok(to_string(&device.devices().await?)?),
            ("exportIdentity", _) => return Ok(to_string(&device.export_identity().await?)?),
            ("contact", _) => return Ok(to_string(&device.contact(&it.account).await?)?),
            ("members", _) => return Ok(to_string(&device.members(&it.room).await?)?),
            ("isEncrypted", Some(chat)) => return Ok(to_string(&device.is_encrypted(chat).await?)?),
            ("knownEncrypted", Some(chat)) => return Ok(to_string(&device.known_encrypted(chat))?),
            ("encrypt", Some(chat)) => {
                let encrypted = match it.message_id {
                    Some(id) => device.encrypt_with_id(chat, &it.content, id).await?,
                    None => device.encrypt(chat, &it.content).await?,
                };
                return Ok(to_string(&encrypted)?);
            }
            ("decrypt", Some(chat)) => {
                let results = device.decrypt(chat, &it.incoming, it.live).await?;
                let results: Vec<Explained> = results.into_iter().map(Explained::from).collect();
                return Ok(to_string(&results)?);
            }
            ("names", _) => return Ok(to_string(&device.names())?),
            ("findAddress", _) => return Ok(to_string(&network::find(device.host(), &it.account).await?)?),
            ("leaveNetwork", _) => return Ok(to_string(&network::leave(device.host(), &key()?).await?)?),
            ("joinNetwork", _) => {
                let source = it.source.as_deref().map(State::parse).transpose()?;
                let options = Join {
                    mode: it.mode,
                    known: it.invitation.as_deref(),
                    source: source.as_ref(),
                };
                let joined =
                    network::join_with(device.host(), &it.account, &key()?, options, it.choice()).await?;
                return Ok(to_string(&joined)?);
            }
            ("keepStandbyLogin", _) => device.keep_standby_login(it.login.clone()).await?,
            ("keepSettings", _) => device.keep_settings(&it.text).await?,
            ("invalidateAll", _) => device.invalidate_all(),
            ("setUpAddress", _) => device.set_up_address(&key()?, &it.name).await?,
            ("setName", _) => device.set_name(&it.account, &it.name).await?,
            ("create", _) => device.create(&key()?, &it.name).await?,
            ("reset", _) => device.reset(&key()?, &it.name).await?,
            ("addDevice", _) => device.add_device(&key()?, &it.name).await?,
            ("removeDevice", _) => device.remove_device(&key()?, &it.id).await?,
            ("verify", _) => device.verify(&it.account, &it.fingerprint).await?,
            ("accept", _) => device.accept(&it.account, &it.fingerprint).await?,
            ("admit", _) => device.admit(&it.room, &it.accounts).await?,
            ("enable", Some(chat)) => device.enable(chat).await?,
            ("invalidate", Some(chat)) => match it.message_id {
                Some(id) => device.invalidate_with_id(chat, &it.content, id),
                None => device.invalidate(chat),
            },
            ("sent", Some(chat)) => device.sent(chat, it.mid),
            _ => return run_private(device, &operation, &it).await,
        }
        Ok("null".to_owned())
    }
}

async fn run_private(
    device: &mut tim_e2ee::Device<JsHost>,
    operation: &str,
    it: &Arguments,
) -> Result<String, Failure> {
    let contact = it.contact.as_str();
    let invitation = it.invitation.as_deref().unwrap_or_default();
    match operation {
        "privateDue" => return Ok(to_string(&device.private_due())?),
        "privateEvents" => return Ok(to_string(&device.private_events())?),
        "privateContacts" => return Ok(to_string(&device.private_contacts())?),
        "privateHistory" => {
            let limit = it.limit.unwrap_or(usize::MAX);
            return Ok(to_string(&device.private_history(
                contact,
                it.before.as_deref(),
                limit,
            )?)?);
        }
        "privateClusters" => {
            let clusters = device.private_mailboxes();
            let urls: Vec<_> = clusters.iter().map(Mailboxes::url).collect();
            return Ok(to_string(&urls)?);
        }
        "privateDeletions" => {
            let clusters = device.private_mailboxes();
            let cluster = clusters.iter().find(|cluster| cluster.url() == it.url);
            let requests = cluster.map(|cluster| cluster.deletions(&it.text)).transpose()?;
            return Ok(to_string(&requests.unwrap_or_default())?);
        }
        "privateInspect" => return Ok(to_string(&private::inspect(invitation)?)?),
        "privateInvite" => return Ok(to_string(&device.private_invite(&it.name).await?)?),
        "privateAccept" => return Ok(to_string(&device.private_accept(invitation, &it.name).await?)?),
        "privateSend" => {
            let message = device
                .private_send(contact, &it.text, it.reply_to.as_deref())
                .await?;
            return Ok(to_string(&message)?);
        }
        "privateEdit" => return Ok(to_string(&device.private_edit(contact, &it.id, &it.text).await?)?),
        "privateRevoke" => return Ok(to_string(&device.private_revoke(contact, &it.id).await?)?),
        "privateReact" => {
            return Ok(to_string(
                &device.private_react(contact, &it.id, &it.text).await?,
            )?);
        }
        "privateSync" => device.private_sync().await?,
        "privateReceive" => device.private_receive(&it.text).await?,
        "privatePoll" => device.private_poll(contact).await?,
        "privateDisconnected" => device.private_disconnected(&it.url),
        "privateRead" => device.private_read(contact).await?,
        "privateRename" => device.private_rename(contact, &it.name).await?,
        "privateMove" => device.private_move(contact).await?,
        "privateBlock" => device.private_block(contact).await?,
        _ => {
            return Err(Failure::invalid_argument(format!(
                "unknown operation {operation}"
            )));
        }
    }
    Ok("null".to_owned())
}
