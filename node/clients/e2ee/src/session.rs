//! Megolm sessions, their headers, and the format of a message.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vodozemac::megolm::{GroupSession, InboundGroupSession, MegolmMessage, SessionConfig, SessionKey};
use zeroize::Zeroizing;

use crate::crypto::{self, Document, Olm, Signer};
use crate::encoding::{Key, from_json, to_json};
use crate::host::Grant;
use crate::state::Position;
use crate::vault::Vault;
use crate::{Chat, Content, Encrypted, Incoming, Kind, Member, Unreadable};

const VERSION: u8 = 1;
const PADDING_BYTES: usize = 128;
/// The server's retention keeps grants for a day longer.
const LIFETIME_MS: u64 = 7 * 24 * 60 * 60 * 1000;
/// The lifetime of a session that was granted to a reader from the member list, which may be outdated.
pub(crate) const SHORT_LIFETIME_MS: u64 = 10 * 60 * 1000;

/// Binds a session to its sender, conversation and epoch.
#[derive(Serialize, Deserialize)]
pub(crate) struct Header {
    pub signer: Signer,
    sender: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<String>,
    pub session: Key,
    pub epoch: String,
}

impl Document for Header {
    const PURPOSE: &'static str = "header";

    fn signing_key(&self) -> Option<Key> {
        self.signer.certified_key()
    }
}

impl Header {
    /// Returns the conversation from the point of view of `receiver`, if that can be part of it.
    fn chat(&self, receiver: &str) -> Option<Chat> {
        match (&self.peer, &self.room) {
            (None, Some(room)) => Some(Chat::Room(room.clone())),
            (Some(peer), None) if self.sender == receiver => Some(Chat::Peer(peer.clone())),
            (Some(peer), None) if peer == receiver => Some(Chat::Peer(self.sender.clone())),
            _ => None,
        }
    }
}

/// The newest keys that a sender has used.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Versions {
    pub generation: u64,
    pub list: u64,
}

#[derive(Serialize, Deserialize)]
struct Plaintext<C> {
    master: Key,
    generation: u64,
    #[serde(default)]
    list: u64,
    content: C,
}

/// Splits `dataBinary` into the session and the Megolm message.
pub(crate) fn split(data: &[u8]) -> Result<(Key, &[u8]), Unreadable> {
    match data.split_first() {
        Some((&VERSION, rest)) => {
            let (session, message) = rest.split_first_chunk::<32>().ok_or(Unreadable::Malformed)?;
            Ok((Key(*session), message))
        }
        Some(_) => Err(Unreadable::UnsupportedVersion),
        None => Err(Unreadable::Malformed),
    }
}

/// Returns the content of a grant's box, which nothing has authenticated yet.
pub(crate) fn open_box(grant: &Grant, vault: &Vault) -> Result<Zeroizing<Vec<u8>>, Unreadable> {
    let reader = crypto::box_recipient(&grant.data.0).ok_or(Unreadable::Malformed)?;
    let reader = vault
        .readers
        .pickles
        .get(&reader)
        .and_then(|pickle| Olm::from_pickle(pickle));
    let key = reader.ok_or(Unreadable::NoKey)?.open_box(&grant.data.0);
    key.ok_or(Unreadable::Malformed)
}

/// An account whose reader a session was granted to.
pub(crate) struct Recipient {
    pub account: String,
    pub master: Key,
    pub generation: u64,
}

pub(crate) struct Outbound {
    megolm: GroupSession,
    started_ms: u64,
    pub lifetime_ms: u64,
    /// The last message may yet be sent again. Stored after a later one of this session, it would look like a
    /// replay.
    pub awaits_echo: bool,
    pub header: Header,
    pub versions: Versions,
    pub recipients: Vec<Recipient>,
    pub excluded: Vec<Member>,
}

impl Outbound {
    pub(crate) fn new(signer: Signer, sender: &str, chat: &Chat, epoch: String, now_ms: u64) -> Self {
        let megolm = GroupSession::new(SessionConfig::version_1());
        let id = vodozemac::base64_decode(megolm.session_id()).unwrap_or_default();
        let session = Key(id.try_into().unwrap_or_default());
        let (peer, room) = match chat.clone() {
            Chat::Peer(peer) => (Some(peer), None),
            Chat::Room(room) => (None, Some(room)),
        };
        Self {
            megolm,
            started_ms: now_ms,
            lifetime_ms: LIFETIME_MS,
            awaits_echo: false,
            header: Header {
                signer,
                sender: sender.to_owned(),
                peer,
                room,
                session,
                epoch,
            },
            versions: Versions::default(),
            recipients: Vec::new(),
            excluded: Vec::new(),
        }
    }

    pub(crate) fn key(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.megolm.session_key().to_bytes())
    }

    /// Whether the session is young enough, and `vault` knows no newer keys than those it was granted to.
    pub(crate) fn is_usable(&self, vault: &Vault, now_ms: u64) -> bool {
        let is_current = |recipient: &Recipient| {
            let pin = vault.contacts.get(&recipient.account);
            pin.is_some_and(|pin| pin.master == recipient.master && pin.generation <= recipient.generation)
        };
        let room = self.header.room.as_ref().and_then(|room| vault.rooms.get(room));
        now_ms.abs_diff(self.started_ms) < self.lifetime_ms
            && !self.awaits_echo
            && self.megolm.message_index() < u32::MAX
            && room.is_none_or(|room| room.version <= self.versions.list)
            && self.recipients.iter().all(is_current)
    }

    pub(crate) fn encrypt(&mut self, content: &Content) -> Encrypted {
        let Versions { generation, list } = self.versions;
        let mut plaintext = to_json(&Plaintext {
            master: self.header.signer.master,
            generation,
            list,
            content,
        });
        plaintext.resize(plaintext.len().next_multiple_of(PADDING_BYTES), b' ');
        let mut data = vec![VERSION];
        data.extend(self.header.session.0);
        data.extend(self.megolm.encrypt(plaintext.as_slice()).to_bytes());
        Encrypted {
            data,
            epoch: self.header.epoch.clone(),
            excluded: self.excluded.clone(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InboundId {
    pub chat: Chat,
    pub sender: String,
    pub session: Key,
}

pub(crate) struct Inbound {
    megolm: InboundGroupSession,
    pub header: Header,
    /// Whether the signer's master was that of the sender's record when the grant was fetched.
    pub matches_record: bool,
    /// The highest versions that the session's messages have named.
    pub versions: Versions,
    /// The highest index and `mid` that were received before this session was loaded.
    pub restored: Option<Position>,
    /// The `mid` of each Megolm index.
    pub seen: BTreeMap<u32, i64>,
}

impl Inbound {
    /// Verifies a grant and opens its box. The caller decides whether to trust the signer.
    pub(crate) fn open(
        id: &InboundId,
        grant: &Grant,
        receiver: &str,
        vault: &Vault,
    ) -> Result<Self, Unreadable> {
        let key = open_box(grant, vault)?;
        let header = Header::open(&grant.header.0).ok_or(Unreadable::UnknownDevice)?;
        if header.sender != id.sender
            || header.session != id.session
            || header.chat(receiver).as_ref() != Some(&id.chat)
        {
            return Err(Unreadable::Misplaced);
        }
        let megolm = SessionKey::from_bytes(&key)
            .ok()
            .map(|key| InboundGroupSession::new(&key, SessionConfig::version_1()))
            .filter(|megolm| megolm.session_id() == id.session.to_base64())
            .ok_or(Unreadable::Malformed)?;
        let versions = Versions::default();
        Ok(Self {
            megolm,
            header,
            matches_record: false,
            versions,
            restored: None,
            seen: BTreeMap::new(),
        })
    }

    /// Decrypts the Megolm part of `incoming`, and checks the result against the frame. Also returns the
    /// Megolm index.
    pub(crate) fn decrypt(
        &mut self,
        incoming: &Incoming,
        megolm: &[u8],
        live: bool,
    ) -> Result<(Content, u32), Unreadable> {
        let may_lack_epoch = !live && incoming.kind == Kind::Reaction;
        if !incoming
            .epoch
            .as_ref()
            .map_or(may_lack_epoch, |epoch| *epoch == self.header.epoch)
        {
            return Err(Unreadable::Misplaced);
        }
        let message = MegolmMessage::from_bytes(megolm).map_err(|_| Unreadable::Malformed)?;
        let decrypted = self.megolm.decrypt(&message).map_err(|_| Unreadable::Malformed)?;
        let Plaintext::<Content> {
            master,
            generation,
            list,
            content,
        } = from_json(&decrypted.plaintext).ok_or(Unreadable::Malformed)?;
        let is_edited_history = !live && incoming.kind == Kind::Message && content.kind == Kind::Edit;
        if master != self.header.signer.master
            || (content.kind != incoming.kind && !is_edited_history)
            || content.target != content.kind.has_target().then_some(incoming.mid)
        {
            return Err(Unreadable::Misplaced);
        }
        let index = decrypted.message_index;
        if !content.kind.has_target() && self.is_replay(index, incoming.mid) {
            return Err(Unreadable::Replayed);
        }
        self.versions.generation = self.versions.generation.max(generation);
        self.versions.list = self.versions.list.max(list);
        Ok((content, index))
    }

    /// A sender has one message in flight, so a session's indexes rise with `mid`.
    fn is_replay(&mut self, index: u32, mid: i64) -> bool {
        self.restored
            .is_some_and(|newest| index <= newest.index && mid > newest.mid)
            || *self.seen.entry(index).or_insert(mid) != mid
    }
}
