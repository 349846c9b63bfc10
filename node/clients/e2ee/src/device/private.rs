//! Private contacts: the list, the history and the user's actions.

mod poll;
mod receive;
mod send;
mod setup;

use std::collections::{BTreeMap, BTreeSet};

use super::Device;
use crate::crypto::{self, Signer};
use crate::encoding::{Bytes, Key, to_hex};
use crate::private::conversation::Conversation;
use crate::private::history::{self, ID_LENGTH, Item};
use crate::private::mailbox::is_valid_url;
use crate::private::{Contact, ContactState, Event, MailboxHost, Mailboxes, Message};
use crate::vault::Pairing;
use crate::{Error, Host};

const QUEUE_MAX: usize = 100;

/// What a device knows about its private contacts only while it runs.
#[derive(Default)]
pub(super) struct Runtime {
    identity: Option<Identity>,
    /// The URL and the connection's nonce, by mailbox ID.
    subscriptions: BTreeMap<Key, (String, Key)>,
    /// The time and the backoff of the last failed poll, by contact ID.
    failures: BTreeMap<String, (u64, u64)>,
    /// The time of the first entry that came as an event since the last poll, and their number, by contact
    /// ID.
    pushed: BTreeMap<String, (u64, usize)>,
    /// The contact and message IDs that the application has not been told of, and the list that it has.
    changed: BTreeSet<(String, String)>,
    listed: BTreeMap<String, Contact>,
}

/// The own record. It is cached, because a request with the login before each `put` would link the two.
#[derive(Clone)]
struct Identity {
    record: Bytes,
    generation: u64,
    reader: crypto::Address,
    signer: Signer,
}

impl<H: Host> Device<H> {
    /// Returns the private contacts, the one with the latest message first. Makes no request.
    pub fn private_contacts(&self) -> Vec<Contact> {
        let pairings = self.pairings().filter(|pairing| !pairing.blocked);
        let mut sorted = BTreeMap::new();
        for contact in pairings.map(|pairing| self.describe(pairing)) {
            let order = contact.last.as_ref().map_or(0, |last| last.order);
            sorted.insert(format!("{order:020}{}", contact.id), contact);
        }
        sorted.into_values().rev().collect()
    }

    /// Returns the last `limit` messages, or those before the message `before`, oldest first. Makes no
    /// request.
    pub fn private_history(
        &self,
        contact: &str,
        before: Option<&str>,
        limit: usize,
    ) -> Result<Vec<Message>, Error> {
        let side = self.listed_pairing(contact)?.side();
        let empty = Conversation::default();
        let conversation = self.state.private.conversations.get(contact).unwrap_or(&empty);
        let mut items = history::sorted(conversation.history.messages());
        if let Some(before) = before {
            let end = items.iter().position(|item| item.id == before);
            items.truncate(end.ok_or(Error::UnknownMessage)?);
        }
        let page = items.iter().skip(items.len().saturating_sub(limit));
        Ok(page.map(|item| conversation.view(item, side)).collect())
    }

    /// Returns the changes since the last call: first those of the list, and then the messages, oldest first
    /// per contact.
    pub fn private_events(&mut self) -> Vec<Event> {
        let event = |contact: &String, message| Event {
            contact: contact.clone(),
            message,
        };
        let mut before = std::mem::take(&mut self.private.listed);
        let mut events = Vec::new();
        for contact in self.private_contacts() {
            if before.remove(&contact.id).as_ref() != Some(&contact) {
                events.push(event(&contact.id, None));
            }
            self.private.listed.insert(contact.id.clone(), contact);
        }
        events.extend(before.keys().map(|contact| event(contact, None)));
        let changed = std::mem::take(&mut self.private.changed);
        for (contact, conversation) in &self.state.private.conversations {
            let Ok(pairing) = self.listed_pairing(contact) else {
                continue;
            };
            let ids = changed.iter().filter(|(owner, _)| owner == contact);
            for item in history::sorted(ids.filter_map(|(_, id)| conversation.history.message(id))) {
                events.push(event(contact, Some(conversation.view(item, pairing.side()))));
            }
        }
        events
    }

    /// Returns the account's mailboxes by cluster, as far as this device's copy of the vault has them. Makes
    /// no request.
    pub fn private_mailboxes(&self) -> Vec<Mailboxes> {
        let mut clusters: Vec<Mailboxes> = Vec::new();
        let inboxes = self.pairings().flat_map(|pairing| &pairing.inboxes);
        for inbox in inboxes.filter(|inbox| !inbox.deleted && is_valid_url(&inbox.url)) {
            match clusters.iter_mut().find(|cluster| cluster.url == inbox.url) {
                Some(cluster) => cluster.inboxes.push(inbox.clone()),
                None => clusters.push(Mailboxes {
                    url: inbox.url.clone(),
                    inboxes: vec![inbox.clone()],
                }),
            }
        }
        clusters
    }

    /// Makes every contact due after a rewind, which may have lost its mailbox or an unconfirmed card.
    pub(super) fn resume_private_contacts(&mut self) {
        self.private.subscriptions.clear();
        self.private.failures.clear();
        let conversations = self.state.private.conversations.values_mut();
        conversations.for_each(|conversation| conversation.announced = (0, 0));
    }

    fn describe(&self, pairing: &Pairing) -> Contact {
        let empty = Conversation::default();
        let conversation = self
            .state
            .private
            .conversations
            .get(&pairing.id)
            .unwrap_or(&empty);
        let side = pairing.side();
        let peer = pairing.peer.as_ref();
        let is_unread =
            |item: &&Item| item.order > conversation.read && !item.revoked && !item.id.starts_with(side);
        let last = conversation.history.messages().max_by(history::by_order);
        let mailboxes = pairing.inboxes.iter();
        Contact {
            id: pairing.id.clone(),
            name: pairing.name.name.clone(),
            state: match peer {
                _ if self.has_ended(pairing) => ContactState::Ended,
                None if self.host.now_ms() > pairing.expires_ms => ContactState::Expired,
                None => ContactState::Invited,
                _ if self.state.private.drafts.contains_key(&pairing.id) => ContactState::Accepting,
                _ if conversation.is_reachable(pairing) => ContactState::Active,
                _ => ContactState::Unreachable,
            },
            account: peer.map(|peer| peer.account.clone()),
            fingerprint: peer.map(|peer| crypto::fingerprint(peer.master)),
            url: peer.map(|peer| peer.outbox.url.clone()),
            mailboxes: mailboxes.map(|inbox| inbox.id.to_base64() + "=").collect(),
            unread: conversation.history.messages().filter(is_unread).count(),
            pending: conversation.undelivered.len(),
            incomplete: conversation.incomplete,
            last: last.map(|item| conversation.view(item, side)),
        }
    }

    fn has_ended(&self, pairing: &Pairing) -> bool {
        pairing.ended || self.own_master() != Some(pairing.master)
    }

    fn pairings(&self) -> impl Iterator<Item = &Pairing> {
        let drafts = self.state.private.drafts.values().map(|draft| &draft.pairing);
        self.state.vault.readers.pairings.values().chain(drafts)
    }

    fn pairing(&self, contact: &str) -> Result<&Pairing, Error> {
        let draft = self.state.private.drafts.get(contact).map(|draft| &draft.pairing);
        let stored = self.state.vault.readers.pairings.get(contact);
        draft.or(stored).ok_or(Error::UnknownContact)
    }

    fn pairing_mut(&mut self, contact: &str) -> Result<&mut Pairing, Error> {
        let draft = self.state.private.drafts.get_mut(contact);
        let stored = self.state.vault.readers.pairings.get_mut(contact);
        let draft = draft.map(|draft| &mut draft.pairing);
        draft.or(stored).ok_or(Error::UnknownContact)
    }

    fn listed_pairing(&self, contact: &str) -> Result<&Pairing, Error> {
        let pairing = self.pairing(contact).ok().filter(|pairing| !pairing.blocked);
        pairing.ok_or(Error::UnknownContact)
    }

    /// Returns a contact that can be written to.
    fn active_pairing(&self, contact: &str) -> Result<&Pairing, Error> {
        let pairing = self.listed_pairing(contact)?;
        let is_draft = self.state.private.drafts.contains_key(contact);
        if is_draft || pairing.peer.is_none() || self.has_ended(pairing) {
            return Err(Error::InactiveContact);
        }
        Ok(pairing)
    }

    fn conversation(&mut self, contact: &str) -> &mut Conversation {
        let conversations = &mut self.state.private.conversations;
        conversations.entry(contact.to_owned()).or_default()
    }
}

impl<H: MailboxHost> Device<H> {
    /// Queues a message and tries to deliver it. If that fails, the message is `pending`, and polling retries
    /// it.
    ///
    /// After an [`Error::Host`] the state was not saved, but the message is in the history and the queue. Do
    /// not send it again.
    pub async fn private_send(
        &mut self,
        contact: &str,
        text: &str,
        reply_to: Option<&str>,
    ) -> Result<Message, Error> {
        let side = self.active_pairing(contact)?.side();
        let now_ms = self.host.now_ms();
        let history = &self.conversation(contact).history;
        if reply_to.is_some_and(|id| history.message(id).is_none()) {
            return Err(Error::UnknownMessage);
        }
        let mut id = format!("{side}{}", to_hex(&crypto::random::<8>(), 8, ' '));
        id.truncate(ID_LENGTH);
        let item = Item {
            id,
            order: history.next_order(now_ms),
            sent_ms: now_ms,
            text: text.to_owned(),
            reply_to: reply_to.map(str::to_owned),
            ..Item::default()
        };
        self.submit(contact, item).await
    }

    /// Replaces the text of an own message. See [`Device::private_send`].
    pub async fn private_edit(&mut self, contact: &str, id: &str, text: &str) -> Result<Message, Error> {
        let mut item = self.revise(contact, id)?;
        if item.revoked {
            return Err(Error::UnknownMessage);
        }
        text.clone_into(&mut item.text);
        self.submit(contact, item).await
    }

    /// Asks the contact's devices and the own ones to erase the text of an own message. See
    /// [`Device::private_send`].
    pub async fn private_revoke(&mut self, contact: &str, id: &str) -> Result<Message, Error> {
        let mut item = self.revise(contact, id)?;
        item.revoked = true;
        self.submit(contact, item).await
    }

    /// Sets this account's reaction to a message. An empty `text` removes it. See [`Device::private_send`].
    pub async fn private_react(&mut self, contact: &str, id: &str, text: &str) -> Result<Message, Error> {
        let side = self.active_pairing(contact)?.side();
        let now_ms = self.host.now_ms();
        let history = &self.conversation(contact).history;
        if history.message(id).is_none_or(|message| message.revoked) {
            return Err(Error::UnknownMessage);
        }
        let id = format!("{side}{id}");
        let item = Item {
            revision: history::next(history.get(&id).map_or(0, |known| known.revision), now_ms),
            id,
            order: history.next_order(now_ms),
            text: text.to_owned(),
            ..Item::default()
        };
        self.submit(contact, item).await
    }

    /// Marks the contact's messages as read on all devices of this account. The contact is not told.
    pub async fn private_read(&mut self, contact: &str) -> Result<(), Error> {
        let side = self.listed_pairing(contact)?.side();
        let conversation = self.conversation(contact);
        let received = conversation
            .history
            .messages()
            .filter(|item| !item.id.starts_with(side));
        let last = received.map(|item| item.order).max().unwrap_or_default();
        if last > conversation.read {
            conversation.read = last;
            self.save_and_poll(contact).await?;
        }
        Ok(())
    }

    /// Returns the next version of an own message.
    fn revise(&mut self, contact: &str, id: &str) -> Result<Item, Error> {
        let side = self.active_pairing(contact)?.side();
        let now_ms = self.host.now_ms();
        let known = self.conversation(contact).history.message(id);
        let known = known
            .filter(|_| id.starts_with(side))
            .ok_or(Error::UnknownMessage)?;
        Ok(Item {
            revision: history::next(known.revision, now_ms),
            retired: false,
            ..known.clone()
        })
    }

    async fn submit(&mut self, contact: &str, item: Item) -> Result<Message, Error> {
        if !history::fits(&item.text) {
            return Err(Error::MessageTooLong);
        }
        let side = self.pairing(contact)?.side();
        let id = item.id.clone();
        let message_id = item.message_id().to_owned();
        let conversation = self.conversation(contact);
        let queued = conversation.undelivered.len() + conversation.uncopied.len();
        if queued >= QUEUE_MAX && !conversation.is_queued(&id) {
            return Err(Error::QueueFull);
        }
        if conversation.history.apply(item) && !conversation.undelivered.contains(&id) {
            conversation.uncopied.retain(|queued| *queued != id);
            conversation.undelivered.push(id);
        }
        let view = |conversation: &Conversation| {
            let item = conversation.history.message(&message_id);
            item.map(|item| conversation.view(item, side))
        };
        let saved = view(conversation);
        self.private
            .changed
            .insert((contact.to_owned(), message_id.clone()));
        self.save_and_poll(contact).await?;
        // The poll may have evicted the message, or found the contact blocked.
        view(self.conversation(contact))
            .or(saved)
            .ok_or(Error::UnknownMessage)
    }

    /// A failed poll is due again, so only a failed save is an error.
    async fn save_and_poll(&mut self, contact: &str) -> Result<(), Error> {
        self.save().await?;
        self.private_poll(contact).await.ok();
        Ok(())
    }
}
