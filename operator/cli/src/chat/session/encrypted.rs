//! End-to-end encryption in a chat: enabling it, and the commands for fingerprints and devices.

use super::account::Question;
use super::{MARK_READ_MAX, Session};
use crate::chat::command::KeysLine;
use std::collections::{HashMap, VecDeque};
use tim_app::Protection;
use tim_client::encryption::{Access, Encryption, Error, Member, RecoveryKey, Trust, e2ee};
use tim_client::messenger::Chat;
use tim_client::wire::ErrorCode;

pub(super) const NO_KEYS: &str = "this device has no encryption keys; restart tim chat with --encrypt";

/// The session's encryption state.
pub(super) struct Keys {
    pub(super) encryption: Encryption,
    /// Nothing is sent in plain text.
    is_required: bool,
    /// The conversation with the peer is encrypted, and that was reported.
    pub(super) is_started: bool,
    /// Why lines to the peer wait, as last reported.
    obstacle: String,
    /// The fingerprints that were shown, by account. Only those can be verified or accepted.
    shown: HashMap<String, String>,
    /// The device IDs that were listed last, in order.
    devices: Vec<String>,
    /// The members that were last reported as unable to decrypt.
    excluded: HashMap<Chat, Vec<String>>,
    /// Whether to encrypt each requested room that has no acknowledgement yet.
    pub(super) new_rooms: VecDeque<bool>,
}

impl Keys {
    pub(super) fn new(encryption: Encryption, is_required: bool) -> Self {
        Self {
            encryption,
            is_required,
            is_started: false,
            obstacle: String::new(),
            shown: HashMap::new(),
            devices: Vec::new(),
            excluded: HashMap::new(),
            new_rooms: VecDeque::new(),
        }
    }

    pub(super) fn change_peer(&mut self) {
        self.is_started = false;
        self.obstacle.clear();
    }
}

impl Session<'_> {
    pub(super) fn requires_encryption(&self) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.is_required)
    }

    /// Enables encryption with the peer if it is required, and reports once that the conversation is
    /// encrypted.
    pub(super) async fn start_encryption(&mut self) {
        let Some(keys) = &self.keys else {
            return;
        };
        if keys.is_started || !self.has_peer() || !self.client.is_connected() {
            return;
        }
        let encryption = &keys.encryption;
        let chat = self.peer_chat();
        let start = async {
            if keys.is_required {
                encryption.enable(&chat).await?;
            } else if !encryption.is_encrypted(&chat).await? {
                return Ok(None);
            }
            Ok::<_, Error>(encryption.device().await.contact(&self.peer_node).await?)
        };
        let state = match start.await.map(|contact| contact.map(|contact| contact.trust)) {
            Ok(None) => return,
            Ok(Some(Trust::Verified)) => "verified.",
            Ok(Some(Trust::Unverified)) => "not verified. /verify shows the fingerprints.",
            Ok(Some(Trust::Changed)) => return self.report_changed_identity().await,
            Err(_) if !self.requires_encryption() => return,
            Err(error) => {
                if !self.waits_for_keys(&error).await {
                    self.report_obstacle(match error.rejection().and_then(|rejection| rejection.code()) {
                        Some(ErrorCode::Account) => self.waiting_for_peer(),
                        Some(ErrorCode::PermissionDenied) => {
                            format!("Waiting for {} to accept your friend request.", self.peer)
                        }
                        _ => format!("Cannot enable encryption: {error}"),
                    });
                }
                return;
            }
        };
        self.note(&match self.address.as_ref().map(|address| address.peer_hosts) {
            Some(1) => "Found at 1 host. Encrypted; the address is the key.".to_owned(),
            Some(hosts) => format!("Found at {hosts} hosts. Encrypted; the address is the key."),
            None => format!("Encrypted with {}, {state}", self.peer),
        });
        if let Some(keys) = &mut self.keys {
            keys.is_started = true;
            keys.obstacle.clear();
        }
        self.transcript.release();
    }

    /// Reports an error that the peer or the user can resolve, and returns whether it is one.
    pub(super) async fn waits_for_keys(&mut self, error: &Error) -> bool {
        match error {
            Error::Keys(e2ee::Error::PeerNotSetUp(_)) => self.report_obstacle(self.waiting_for_peer()),
            Error::Keys(e2ee::Error::IdentityChanged(_)) => self.report_changed_identity().await,
            Error::Keys(
                error @ (e2ee::Error::KeysUnavailable(_)
                | e2ee::Error::RemovalLost(_)
                | e2ee::Error::OutdatedRecord(_)),
            ) => {
                self.report_obstacle(format!("Your messages wait: {error}"));
            }
            _ => return false,
        }
        true
    }

    fn waiting_for_peer(&self) -> String {
        format!(
            "Waiting for {} to set up encryption. Nothing is sent until then.",
            self.peer
        )
    }

    async fn report_changed_identity(&mut self) {
        let Some(keys) = &mut self.keys else {
            return;
        };
        let contact = keys.encryption.device().await.contact(&self.peer_node).await;
        let Ok(Some(contact)) = contact else {
            return;
        };
        let text = format!(
            "The identity of {} has changed to {}. Nothing is sent until you check it with them and type /accept.",
            self.peer, contact.fingerprint
        );
        keys.shown.insert(self.peer_node.clone(), contact.fingerprint);
        self.report_obstacle(text);
    }

    fn report_obstacle(&mut self, text: String) {
        if let Some(keys) = self.keys.as_mut().filter(|keys| keys.obstacle != text) {
            keys.obstacle.clone_from(&text);
            self.note(&text);
        }
    }

    /// Reports the members that could not decrypt a message, whenever they differ from the last time.
    pub(super) fn report_excluded(&mut self, chat: Chat, members: Vec<Member>) {
        let describe = |member: Member| {
            let name = self.accounts.of(&member.account);
            let cause = match member.access {
                Access::IdentityChanged => "its identity has changed; see /verify",
                Access::NoKeys => "it has no keys, or they are unavailable for now",
                _ => "the founder has not admitted it",
            };
            format!("{name} cannot read your messages: {cause}")
        };
        let lines: Vec<String> = members.into_iter().map(describe).collect();
        let Some(keys) = &mut self.keys else {
            return;
        };
        if keys.excluded.insert(chat, lines.clone()).as_ref() != Some(&lines) {
            lines.iter().for_each(|line| self.note(line));
        }
    }

    /// Adds a warning to the text of a message that is not protected as usual.
    pub(super) fn describe(&self, protection: &Protection, text: String) -> String {
        if self.keys.is_none() {
            return text;
        }
        match protection {
            Protection::Unreadable { reason } => format!("(unreadable: {reason})"),
            Protection::Plain => format!("(not encrypted) {text}"),
            Protection::Retired => {
                format!("(from a removed device, earlier identity or former member) {text}")
            }
            _ => text,
        }
    }

    pub(super) async fn encrypt_room(&mut self, room: &str) {
        let Some(keys) = &self.keys else {
            return;
        };
        if let Err(error) = keys.encryption.enable(&Chat::Room(room.to_owned())).await {
            self.client.cancel_room(room).await.ok();
            self.selection.give_up();
            return self.note(&format!("cannot create an encrypted room: {error}"));
        }
        self.note(&format!(
            "now chatting in room {room} (encrypted); add members with /room add ACCOUNT"
        ));
        self.select(Some(room));
    }

    /// Uploads the identities that this session has pinned. The next session does it if this fails.
    pub(super) async fn store_keys(&self) {
        if let Some(keys) = &self.keys {
            let sync = async { keys.encryption.device().await.sync().await };
            tokio::time::timeout(MARK_READ_MAX, sync).await.ok();
        }
    }

    pub(super) async fn keys_command(&mut self, line: KeysLine) {
        let Some(mut keys) = self.keys.take() else {
            return self.note(NO_KEYS);
        };
        let result = match line {
            KeysLine::Verify(name) => self.show_fingerprints(&mut keys, name).await,
            KeysLine::Verified(name) => self.trust(&mut keys, name, true).await,
            KeysLine::Accept(name) => self.trust(&mut keys, name, false).await,
            KeysLine::Devices => self.list_devices(&mut keys).await,
            KeysLine::RemoveDevice(number) => {
                let index = usize::try_from(number - 1).ok();
                let id = index.and_then(|index| keys.devices.get(index)).cloned();
                self.keys = Some(keys);
                return match (id, self.key_files.recovery_key()) {
                    (None, _) => self.note("no such device; /devices lists their numbers"),
                    (Some(id), Ok(Some(key))) => self.remove_device(&key, &id).await,
                    (Some(id), _) => self.ask(Question::RecoveryKey(id), "Recovery key:"),
                };
            }
        };
        self.keys = Some(keys);
        if let Err(error) = result {
            self.note(&error.to_string());
        }
    }

    async fn show_fingerprints(&mut self, keys: &mut Keys, name: Option<String>) -> Result<(), e2ee::Error> {
        let name = name.unwrap_or_else(|| self.peer.clone());
        let account = self.resolve(&name).await;
        let mut device = keys.encryption.device().await;
        let contact = device.contact(&account).await?;
        self.note(&format!(
            "your fingerprint: {}",
            device.fingerprint().unwrap_or_default()
        ));
        let Some(contact) = contact else {
            self.note(&format!("{name} has not set up encryption"));
            return Ok(());
        };
        self.note(&format!("{name}'s fingerprint: {}", contact.fingerprint));
        self.note(&match contact.trust {
            Trust::Verified => format!("{name} is verified"),
            Trust::Unverified => format!("compare both in person or on a call, then type /verified {name}"),
            Trust::Changed => format!("it has changed; check it with {name}, then type /accept {name}"),
        });
        keys.shown.insert(account, contact.fingerprint);
        Ok(())
    }

    async fn trust(
        &mut self,
        keys: &mut Keys,
        name: Option<String>,
        is_verified: bool,
    ) -> Result<(), e2ee::Error> {
        let name = name.unwrap_or_else(|| self.peer.clone());
        let account = self.resolve(&name).await;
        let Some(fingerprint) = keys.shown.get(&account) else {
            return self.show_fingerprints(keys, Some(name)).await;
        };
        let mut device = keys.encryption.device().await;
        if is_verified {
            device.verify(&account, fingerprint).await?;
            self.note(&format!("{name} is verified"));
        } else {
            device.accept(&account, fingerprint).await?;
            self.note(&format!("accepted the identity of {name}"));
        }
        self.transcript.release();
        Ok(())
    }

    async fn list_devices(&self, keys: &mut Keys) -> Result<(), e2ee::Error> {
        let devices = keys.encryption.device().await.devices().await?;
        for (number, device) in (1..).zip(&devices) {
            let added = i64::try_from(device.added_ms).map(jiff::Timestamp::from_millisecond);
            let added = added.ok().and_then(Result::ok).unwrap_or_default();
            let current = if device.current { " (this device)" } else { "" };
            self.note(&format!(
                "{number}. {}, added {}{current}",
                device.name,
                added.strftime("%F %R UTC")
            ));
        }
        keys.devices = devices.into_iter().map(|device| device.id).collect();
        Ok(())
    }

    pub(super) async fn remove_device(&self, key: &RecoveryKey, id: &str) {
        let Some(keys) = &self.keys else {
            return;
        };
        let mut device = keys.encryption.device().await;
        match device.remove_device(key, id).await {
            Ok(()) => self.note(
                "device removed: it cannot read new messages. If it knows your password, change that now with /password",
            ),
            Err(error) => self.note(&format!("cannot remove the device: {error}")),
        }
    }
}
