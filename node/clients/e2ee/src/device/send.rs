//! Enabling encryption, starting sessions and encrypting.

use super::{ATTEMPTS_MAX, Access, Device, Member, Own};
use crate::address::is_address;
use crate::encoding::Bytes;
use crate::host::{KeyBox, Request, Response};
use crate::member_list::Entry;
use crate::record::Record;
use crate::session::{Outbound, Recipient, SHORT_LIFETIME_MS, Versions};
use crate::state::PendingGrant;
use crate::vault::{Standing, Vault};
use crate::{Chat, Content, Encrypted, Error, Host};

/// The server's limit per request.
pub(super) const BOXES_MAX: usize = 256;
/// Beyond this, all outbound sessions end. Each conversation then needs a new one.
const OUTBOUND_MAX: usize = 1_024;

/// The accounts that a new session would be granted to.
pub(super) struct Audience {
    pub epoch: String,
    /// The version of the member list.
    pub list: u64,
    pub records: Vec<Record>,
    pub members: Vec<Member>,
    /// The members whose keys are unavailable for now, and who are granted the session later.
    pub pending: Vec<Entry>,
    /// Whether any of `records` holds only the reader from the member list.
    pub has_listed_reader: bool,
    /// The first reason not to send at all.
    pub obstacle: Option<Error>,
}

impl Audience {
    pub(super) const fn new(epoch: String) -> Self {
        Self {
            epoch,
            list: 0,
            records: Vec::new(),
            members: Vec::new(),
            pending: Vec::new(),
            has_listed_reader: false,
            obstacle: None,
        }
    }

    /// Adds a recipient if its record agrees with its pin. `None` means a pending grant.
    pub(super) fn add(&mut self, vault: &mut Vault, record: Record) -> Option<Access> {
        if let Err(error @ Error::IdentityChanged(_)) = vault.observe(&record) {
            self.obstacle.get_or_insert(error);
            return Some(Access::IdentityChanged);
        }
        if vault.is_superseded(&record) {
            return None;
        }
        self.records.push(record);
        Some(Access::Granted)
    }
}

impl<H: Host> Device<H> {
    /// Makes a conversation encrypted, which is final. A room must be new, private and founded by this
    /// account.
    pub async fn enable(&mut self, chat: &Chat) -> Result<(), Error> {
        let signer = self.refresh().await?.signer;
        match chat {
            Chat::Peer(peer) => {
                let record = self.fetch_record(peer).await?;
                self.state.vault.observe(&record)?;
                self.call(&Request::Encrypt { chat }).await?;
                self.state.vault.mark_encrypted(peer, None);
            }
            Chat::Room(room) => {
                self.call(&Request::Encrypt { chat }).await?;
                let founder = self.account.clone();
                self.pin_room(room, &founder);
                self.sign_list(signer, room, None).await?;
            }
        }
        // The account's other devices must know its rooms, to sign their lists again if this device is
        // removed.
        self.sync().await.map(drop)
    }

    /// Whether a conversation is encrypted. Asks the server unless it is known to be.
    pub async fn is_encrypted(&mut self, chat: &Chat) -> Result<bool, Error> {
        if !self.state.vault.is_encrypted(chat) {
            let result = match chat {
                Chat::Peer(_) => self.conversation_keys(chat).await.map(drop),
                Chat::Room(room) => self.room_keys(room).await.map(drop),
            };
            match result {
                Err(Error::NotEncrypted) => return Ok(false),
                result => result?,
            }
            self.save().await?;
        }
        Ok(true)
    }

    /// Whether this device knows a conversation to be encrypted. If so, never send plain text to it.
    pub fn known_encrypted(&self, chat: &Chat) -> bool {
        is_address(&self.account) || self.state.vault.is_encrypted(chat)
    }

    /// Encrypts a message. The first one of a session also stores its grants.
    ///
    /// Keep one message in flight per conversation, and resend the same bytes after a timeout.
    pub async fn encrypt(&mut self, chat: &Chat, content: &Content) -> Result<Encrypted, Error> {
        if content.kind.has_target() != content.target.is_some() {
            return Err(Error::InvalidContent);
        }
        self.save_if_due().await?;
        self.grant_pending_if_due(chat).await;
        let now_ms = self.host.now_ms();
        let usable = self
            .outbound
            .remove(chat)
            .filter(|session| session.is_usable(&self.state.vault, now_ms));
        let mut session = match usable {
            Some(session) => session,
            None => self.start_session(chat).await?,
        };
        let encrypted = session.encrypt(content);
        if self.outbound.len() >= OUTBOUND_MAX {
            self.outbound.clear();
        }
        self.outbound.insert(chat.clone(), session);
        Ok(encrypted)
    }

    /// Ends the conversation's session. Call it when the server refuses a message with `TIM-P118`, and
    /// encrypt again.
    pub fn invalidate(&mut self, chat: &Chat) {
        self.outbound.remove(chat);
    }

    /// Ends all sessions. Call it after a failover to an address's other host, which may lack their grants.
    pub fn invalidate_all(&mut self) {
        self.outbound.clear();
    }

    /// Records the `mid` of an encrypted message that this device has sent, so that later plain ones are
    /// refused.
    pub fn sent(&mut self, chat: &Chat, mid: i64) {
        if let Some(session) = self.outbound.get_mut(chat) {
            session.awaits_echo = false;
        }
        if let Chat::Peer(peer) = chat {
            self.state.vault.mark_encrypted(peer, Some(mid));
        }
    }

    /// Returns the key epoch and the rest of the response. Encrypts the conversation again if the server has
    /// lost that.
    pub(super) async fn conversation_keys(&mut self, chat: &Chat) -> Result<(String, Response), Error> {
        let mut response = self.call(&Request::ConversationKeys { chat }).await?;
        let may_encrypt = match chat {
            Chat::Peer(peer) => self.state.vault.peers.contains_key(peer),
            Chat::Room(room) => {
                (self.state.vault.rooms.get(room)).is_some_and(|pin| pin.founder == self.account)
            }
        };
        if response.epoch.is_none() && may_encrypt {
            // The server refuses this while the account has no keys.
            Box::pin(self.restore_record()).await?;
            self.call(&Request::Encrypt { chat }).await?;
            response = self.call(&Request::ConversationKeys { chat }).await?;
        }
        let Some(epoch) = response.epoch.take() else {
            return Err(if self.known_encrypted(chat) {
                Error::Downgrade
            } else {
                Error::NotEncrypted
            });
        };
        if let Chat::Peer(peer) = chat {
            self.state.vault.mark_encrypted(peer, None);
        }
        Ok((epoch, response))
    }

    async fn start_session(&mut self, chat: &Chat) -> Result<Outbound, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let (own, mut audience) = self.audience(chat).await?;
            self.save().await?;
            match (audience.obstacle.take(), chat) {
                (None, _) => {}
                (Some(Error::InvalidMemberList), Chat::Room(room)) => {
                    match self.sign_list(own.signer, room, None).await {
                        Err(Error::NotFounder) => return Err(Error::InvalidMemberList),
                        result => result?,
                    }
                    continue;
                }
                (Some(error), _) => return Err(error),
            }
            self.check_named_versions(chat, &audience)?;
            let pending = std::mem::take(&mut audience.pending);
            let session = match self.grant(chat, &own, audience).await {
                Err(error) if error.is_conflict() => continue,
                result => result?,
            };
            if let (Chat::Room(room), false) = (chat, pending.is_empty()) {
                let now_ms = self.host.now_ms();
                for member in pending {
                    self.state.add_pending_grant(PendingGrant {
                        room: room.clone(),
                        session: session.header.session,
                        member,
                        since_ms: now_ms,
                        tried_ms: now_ms,
                    });
                }
                self.save().await?;
            }
            // The pins are saved on this device, and the next session or `sync` uploads them if this fails.
            self.upload_vault(&own, &[]).await.ok();
            return Ok(session);
        }
        Err(Error::Contended)
    }

    /// Reads the epoch before any record, so that a record that changes afterwards also makes the epoch
    /// stale.
    pub(super) async fn audience(&mut self, chat: &Chat) -> Result<(Own, Audience), Error> {
        match chat {
            Chat::Peer(peer) => {
                let mut audience = Audience::new(self.conversation_keys(chat).await?.0);
                let own = self.refresh().await?;
                audience.add(&mut self.state.vault, own.record.clone());
                if *peer != self.account {
                    let record = self.fetch_record(peer).await?;
                    let outdated = self.state.vault.observe(&record).err();
                    if audience.add(&mut self.state.vault, record).is_none() {
                        audience.obstacle = outdated.or_else(|| Some(Error::RemovalLost(peer.clone())));
                    }
                }
                Ok((own, audience))
            }
            Chat::Room(room) => {
                let mut keys = self.room_keys(room).await?;
                let mut own = self.refresh().await?;
                if Box::pin(self.restore_list(own.signer, room, &keys)).await? {
                    keys = self.room_keys(room).await?;
                    own = self.refresh().await?;
                }
                let audience = self.room_audience(room, keys, &own).await?;
                Ok((own, audience))
            }
        }
    }

    /// Returns the highest generation that a current device of the identity in `record` has named in a
    /// message.
    pub(super) fn named_generation(&self, record: &Record) -> u64 {
        let pin = self.state.vault.contacts.get(&record.account);
        let pin = pin.filter(|pin| pin.master == record.master);
        let sessions = self.inbound.iter().filter(|(id, session)| {
            id.sender == record.account
                && pin.is_some_and(|pin| pin.standing(&session.header.signer) == Standing::Current)
        });
        let generations = sessions.map(|(_, session)| session.versions.generation);
        generations.max().unwrap_or_default()
    }

    /// Refuses keys that are older than those that a recipient's current device has named in a message.
    pub(super) fn check_named_versions(&self, chat: &Chat, audience: &Audience) -> Result<(), Error> {
        for (id, session) in &self.inbound {
            let Some(record) = audience.records.iter().find(|record| record.account == id.sender) else {
                continue;
            };
            let pin = self.state.vault.contacts.get(&id.sender);
            if pin.map(|pin| pin.standing(&session.header.signer)) != Some(Standing::Current) {
                continue;
            }
            if session.versions.generation > record.generation {
                return Err(Error::OutdatedRecord(id.sender.clone()));
            }
            if id.chat == *chat && matches!(chat, Chat::Room(_)) && session.versions.list > audience.list {
                return Err(Error::OutdatedMemberList(id.sender.clone()));
            }
        }
        Ok(())
    }

    /// Creates a session, and stores its header and a box for each recipient.
    async fn grant(&self, chat: &Chat, own: &Own, audience: Audience) -> Result<Outbound, Error> {
        let mut session = Outbound::new(
            own.signer,
            &self.account,
            chat,
            audience.epoch,
            self.host.now_ms(),
        );
        session.versions = Versions {
            generation: own.record.generation,
            list: audience.list,
        };
        if audience.has_listed_reader {
            session.lifetime_ms = SHORT_LIFETIME_MS;
        }
        session.excluded.clone_from(&audience.members);
        session.excluded.retain(|member| member.access != Access::Granted);
        let key = session.key();
        let mut boxes = Vec::new();
        for Record {
            account,
            master,
            generation,
            reader,
            ..
        } in audience.records
        {
            match (self.olm.make_box(reader, &key), chat) {
                (Some(data), _) => {
                    boxes.push(KeyBox {
                        account: account.clone(),
                        data: Bytes(data),
                    });
                    session.recipients.push(Recipient {
                        account,
                        master,
                        generation,
                    });
                }
                (None, Chat::Room(_)) => {
                    let member = audience.members.iter().find(|member| member.account == account);
                    session.excluded.extend(member.map(|member| Member {
                        access: Access::NoKeys,
                        ..member.clone()
                    }));
                }
                (None, Chat::Peer(_)) => return Err(Error::InvalidRecord(account)),
            }
        }
        let header = Bytes(self.olm.sign(&session.header));
        let epoch = session.header.epoch.as_str();
        let id = session.header.session.to_base64();
        for boxes in boxes.chunks(BOXES_MAX) {
            self.call(&Request::PutGrants {
                chat,
                epoch,
                session: &id,
                header: &header,
                boxes,
            })
            .await?;
        }
        Ok(session)
    }
}
