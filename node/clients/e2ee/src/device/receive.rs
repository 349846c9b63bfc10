//! Fetching grants, and decrypting and checking messages.

use super::contacts::find_record;
use super::{Device, unless_permanent};
use crate::address::is_address;
use crate::crypto;
use crate::host::{Grant, Request, SessionName, SignedRecord};
use crate::member_list::Membership;
use crate::session::{self, Inbound, InboundId, Versions};
use crate::state::Position;
use crate::vault::Standing;
use crate::{Chat, Decrypted, Error, Host, Incoming, Unreadable};

/// The server's limit per request.
const GRANTS_MAX: usize = 100;
// A cache that exceeds its limit is emptied before the next batch.
const INBOUND_MAX: usize = 2_048;
const SEEN_MAX: usize = 100_000;
const LISTS_MAX: usize = 64;

/// The sessions whose grant was refused.
type Failures = Vec<(InboundId, Unreadable)>;

impl<H: Host> Device<H> {
    /// Decrypts messages of one conversation, and returns one result for each. `live` is false for history.
    ///
    /// Pass plain messages too: they are refused once the conversation is encrypted, and cost no request
    /// before that. An error is transient. Retry the batch, and do not confirm its messages until then.
    pub async fn decrypt(
        &mut self,
        chat: &Chat,
        batch: &[Incoming],
        live: bool,
    ) -> Result<Vec<Decrypted>, Error> {
        self.evict();
        self.grant_pending_if_due(chat).await;
        let mut sessions = Vec::new();
        for incoming in batch {
            if let Some(Ok((id, _))) = locate(chat, incoming)
                && !sessions.contains(&id)
            {
                sessions.push(id);
            }
        }
        let mut missing = sessions.clone();
        missing.retain(|id| !self.inbound.contains_key(id));
        let mut failures = Failures::new();
        for ids in missing.chunks(GRANTS_MAX) {
            self.load_sessions(chat, ids, &mut failures).await?;
        }
        if let Chat::Room(room) = chat
            && sessions
                .iter()
                .any(|id| self.needs_list(room, id, missing.contains(id)))
        {
            self.load_list(room).await?;
        }

        let mut results = Vec::new();
        for incoming in batch {
            results.push(match locate(chat, incoming) {
                None => Decrypted::Plain,
                Some(located) => located
                    .and_then(|(id, megolm)| self.read(&id, incoming, megolm, live, &failures))
                    .unwrap_or_else(|reason| Decrypted::Unreadable { reason }),
            });
        }
        // Plain messages come last, because the encrypted ones can lower the boundary.
        let mut may_be_plain = false;
        for (result, incoming) in results.iter_mut().zip(batch).filter(|(_, it)| it.data.is_none()) {
            let is_refused = is_address(&self.account) || !self.state.vault.allows_plain(chat, incoming.mid);
            if is_refused {
                *result = Decrypted::Unreadable {
                    reason: Unreadable::NotEncrypted,
                };
            }
            may_be_plain |= live || is_refused;
        }
        // The server may have lost the conversation's encryption, which this request restores.
        if may_be_plain && self.state.vault.is_encrypted(chat) {
            Box::pin(self.conversation_keys(chat)).await.ok();
        }
        if !missing.is_empty() {
            self.save().await?;
        } else if !sessions.is_empty() {
            self.save_if_due().await?;
        }
        Ok(results)
    }

    fn evict(&mut self) {
        let seen: usize = self.inbound.values().map(|session| session.seen.len()).sum();
        if self.inbound.len() > INBOUND_MAX || seen > SEEN_MAX {
            self.inbound.clear();
        }
        if self.lists.len() > LISTS_MAX {
            self.lists.clear();
        }
    }

    /// Whether the cached list may be too old for a session. A former member's new session can follow its
    /// readmission.
    fn needs_list(&self, room: &str, id: &InboundId, is_new: bool) -> bool {
        let Some(session) = self.inbound.get(id) else {
            return false;
        };
        match self
            .lists
            .get(room)
            .and_then(|list| list.membership(&id.sender, session.header.signer.master))
        {
            Some(Membership::Current) => false,
            Some(Membership::Former) => is_new,
            None => true,
        }
    }

    async fn load_sessions(
        &mut self,
        chat: &Chat,
        ids: &[InboundId],
        failures: &mut Failures,
    ) -> Result<(), Error> {
        let (grants, records) = self.fetch_grants(chat, ids).await?;
        let readers = &self.state.vault.readers.pickles;
        let lacks_reader = |grant: &Grant| {
            crypto::box_recipient(&grant.data.0).is_some_and(|key| !readers.contains_key(&key))
        };
        // A device can restore only the keys that it has read with their vault.
        let pin = self.state.vault.contacts.get(&self.account);
        let has_changed = find_record(&records, &self.account)
            .is_ok_and(|own| pin.is_some_and(|pin| pin.master == own.master && pin.order() < own.order()));
        let is_ready = !(has_changed || grants.iter().any(lacks_reader))
            || unless_permanent(self.refresh().await)?.is_some();
        for id in ids {
            let name = id.session.to_base64();
            let Some(grant) = grants
                .iter()
                .find(|grant| grant.session == name && grant.sender == id.sender)
            else {
                continue;
            };
            match Inbound::open(id, grant, &self.account, &self.state.vault) {
                Ok(session) => self.keep_session(id, session, &records),
                Err(Unreadable::NoKey) if !is_ready => {
                    failures.push((id.clone(), Unreadable::DeviceNotReady))
                }
                Err(reason) => failures.push((id.clone(), reason)),
            }
        }
        Ok(())
    }

    /// Returns the grants that exist, and their senders' records. An account that has lost access gets none.
    pub(super) async fn fetch_grants(
        &self,
        chat: &Chat,
        ids: &[InboundId],
    ) -> Result<(Vec<Grant>, Vec<SignedRecord>), Error> {
        let mut missing = Vec::new();
        for id in ids {
            missing.push(SessionName {
                sender: id.sender.clone(),
                session: id.session.to_base64(),
            });
        }
        let mut grants = Vec::new();
        let mut records = Vec::new();
        while !missing.is_empty() {
            let response = self
                .call(&Request::Grants {
                    chat,
                    sessions: &missing,
                })
                .await;
            let Some(response) = unless_permanent(response)? else {
                break;
            };
            let before = missing.len();
            for grant in response.grants.unwrap_or_default() {
                missing.retain(|name| name.session != grant.session || name.sender != grant.sender);
                grants.push(grant);
            }
            records.extend(response.records.unwrap_or_default());
            if response.more != Some(true) || missing.len() == before {
                break;
            }
        }
        Ok((grants, records))
    }

    /// Caches a session, and pins its sender. A record that disagrees with the pin changes nothing.
    fn keep_session(&mut self, id: &InboundId, mut session: Inbound, records: &[SignedRecord]) {
        let master = session.header.signer.master;
        if let Ok(record) = find_record(records, &id.sender) {
            session.matches_record = record.master == master;
            self.state.vault.observe(&record).ok();
        }
        self.state.vault.pin(&id.sender, master);
        session.restored = self.state.position(id.session);
        self.inbound.insert(id.clone(), session);
    }

    fn read(
        &mut self,
        id: &InboundId,
        incoming: &Incoming,
        megolm: &[u8],
        live: bool,
        failures: &Failures,
    ) -> Result<Decrypted, Unreadable> {
        let Some(session) = self.inbound.get_mut(id) else {
            let failure = failures.iter().find(|(failed, _)| failed == id);
            return Err(failure.map_or(Unreadable::NoKey, |(_, reason)| *reason));
        };
        let signer = session.header.signer;
        let pin = self
            .state
            .vault
            .contacts
            .get(&id.sender)
            .ok_or(Unreadable::UnknownIdentity)?;
        let verified = signer.master == pin.master
            && (pin.verified || id.sender == self.account || is_address(&id.sender));
        let mut retired = match pin.standing(&signer) {
            Standing::Current => false,
            Standing::Retired => true,
            Standing::Unknown if session.matches_record => return Err(Unreadable::IdentityChanged),
            Standing::Unknown => return Err(Unreadable::UnknownIdentity),
        };
        if let Chat::Room(room) = &id.chat {
            let list = self.lists.get(room).ok_or(Unreadable::InvalidMemberList)?;
            retired |= list
                .membership(&id.sender, signer.master)
                .ok_or(Unreadable::NotMember)?
                == Membership::Former;
        }

        let known = session.versions;
        let (content, index) = session.decrypt(incoming, megolm, live)?;
        let named = session.versions;
        if named != known && !retired {
            self.end_older_sessions(id, named);
        }
        if !content.kind.has_target() && live {
            self.state.advance(Position {
                session: id.session,
                index,
                mid: incoming.mid,
            });
        }
        if let Chat::Peer(peer) = &id.chat {
            // The target of an edit or reaction can be a plain message.
            self.state
                .vault
                .mark_encrypted(peer, (!content.kind.has_target()).then_some(incoming.mid));
        }
        Ok(Decrypted::Content {
            content: Box::new(content),
            verified,
            retired,
        })
    }

    /// Ends the outbound sessions that were granted to older keys than a message has named.
    fn end_older_sessions(&mut self, id: &InboundId, named: Versions) {
        self.outbound.retain(|chat, session| {
            let sender = session
                .recipients
                .iter()
                .find(|recipient| recipient.account == id.sender);
            sender.is_none_or(|sender| sender.generation >= named.generation)
                && (*chat != id.chat || session.versions.list >= named.list)
        });
    }
}

/// Returns the session and the Megolm part of a message, or `None` if it is plain.
fn locate<'a>(chat: &Chat, incoming: &'a Incoming) -> Option<Result<(InboundId, &'a [u8]), Unreadable>> {
    let located = session::split(incoming.data.as_deref()?).map(|(session, megolm)| {
        (
            InboundId {
                chat: chat.clone(),
                sender: incoming.sender.clone(),
                session,
            },
            megolm,
        )
    });
    Some(located)
}
