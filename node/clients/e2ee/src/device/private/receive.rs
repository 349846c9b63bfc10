//! Reading the mailboxes of a private contact.

use crate::crypto::{self, Document as _, Olm};
use crate::device::ATTEMPTS_MAX;
use crate::encoding::from_json;
use crate::private::entry::{self, Card, Envelope};
use crate::private::history::{Item, other_side};
use crate::private::mailbox::{self, Connection, Inbox, Page};
use crate::private::{DAY_MS, MINUTE_MS, MailboxHost};
use crate::vault::{Pairing, Standing};
use crate::{Device, Error};

/// Bounds how long one poll occupies the device.
const PAGES_MAX: usize = 4;
/// How long an entry waits for the vault, which may lag in another data centre.
const STALL_MS: u64 = 10 * MINUTE_MS;
/// How long a replaced mailbox is read, and how long if its cluster or the contact does not respond.
const OVERLAP_MS: u64 = 30 * DAY_MS;
const OVERLAP_MS_MAX: u64 = 90 * DAY_MS;

/// An entry refers to a reader, contact or mailbox that this device's copy of the vault lacks.
struct VaultIsOlder;

impl<H: MailboxHost> Device<H> {
    /// Applies the `mailbox` field of an event, in the wire's JSON encoding. Usually makes no request, and
    /// saves nothing.
    ///
    /// A later poll fetches the entries again, so events may be repeated or out of order.
    pub async fn private_receive(&mut self, page: &str) -> Result<(), Error> {
        let page: Page = from_json(page.as_bytes()).ok_or(Error::InvalidResponse)?;
        let found = self.pairings().find_map(|pairing| {
            let inbox = pairing.inboxes.iter().find(|inbox| inbox.id == page.id)?;
            Some((pairing.id.clone(), inbox.clone()))
        });
        let Some((contact, inbox)) = found.filter(|_| self.private.subscriptions.contains_key(&page.id))
        else {
            return Ok(());
        };
        let mut entries = page.entries.iter();
        if page.deleted == Some(true)
            || page.truncated
            || entries.any(|entry| self.apply(&contact, &inbox, &entry.data.0).is_err())
        {
            return self.private_poll(&contact).await;
        }
        self.state.private.limit_history();
        let pushed = self.private.pushed.entry(contact);
        pushed.or_insert((self.host.now_ms(), 0)).1 += page.entries.len();
        Ok(())
    }

    /// Reads all mailboxes of a contact. Returns `None` if entries remain, and otherwise the result for the
    /// replaced mailboxes, whose cluster may be gone for good.
    pub(super) async fn receive(&mut self, contact: &str) -> Result<Option<Result<(), Error>>, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let pairing = self.pairing(contact)?.clone();
            let conversation = self.conversation(contact);
            conversation.note_lost_inboxes(&pairing);
            let mut replaced = Ok(());
            for inbox in conversation.inboxes(&pairing) {
                let result = self.read_inbox(contact, inbox).await;
                if !pairing.is_current(inbox) {
                    self.close_if_old(&pairing, inbox, matches!(result, Ok(true)));
                }
                match result {
                    Ok(true) => {}
                    Ok(false) => return Ok(None),
                    Err(error) if pairing.is_current(inbox) => return Err(error),
                    Err(error) => replaced = Err(error),
                }
            }
            if self.pairing(contact)?.revision() == pairing.revision() {
                return Ok(Some(replaced));
            }
        }
        Err(Error::Contended)
    }

    fn close_if_old(&mut self, pairing: &Pairing, inbox: &Inbox, is_read: bool) {
        let replaced_ms = pairing.inboxes.last().map_or(0, |current| current.created_ms);
        let age_ms = self.host.now_ms().saturating_sub(replaced_ms);
        let conversation = self.conversation(&pairing.id);
        let is_done = is_read && conversation.confirmed.1 >= pairing.revision();
        conversation.cursor(inbox).closed = age_ms > if is_done { OVERLAP_MS } else { OVERLAP_MS_MAX };
    }

    /// Returns whether it has reached the end. It subscribes only there, so that a backlog is not also sent
    /// as events.
    async fn read_inbox(&mut self, contact: &str, inbox: &Inbox) -> Result<bool, Error> {
        let connection = self.connect(&inbox.url).await?;
        let mut subscribe = false;
        for _ in 0..PAGES_MAX {
            let position = self.conversation(contact).cursor(inbox).position.clone();
            let page = match connection.fetch(&self.host, inbox, position, subscribe).await {
                Ok(page) => page,
                Err(error)
                    if error.has_cause(mailbox::NOT_FOUND) && self.restore_inbox(contact, inbox).await? =>
                {
                    continue;
                }
                Err(error) => return self.replace_if_lost(contact, inbox, error).await.map(|()| true),
            };
            if subscribe {
                let subscription = (inbox.url.clone(), connection.info.nonce);
                self.private.subscriptions.insert(inbox.id, subscription);
            }
            let more = page.more;
            self.read_page(contact, inbox, &connection, page).await?;
            self.trim(contact, inbox, &connection).await?;
            if !more && self.private.subscriptions.contains_key(&inbox.id) {
                // The node rounds the deadline up to a day.
                let is_late =
                    self.host.now_ms() > self.pairing(contact)?.expires_ms.saturating_add(2 * DAY_MS);
                let conversation = self.conversation(contact);
                conversation.cursor(inbox).stalled_ms = None;
                conversation.unused = is_late;
                return Ok(true);
            }
            subscribe = !more;
        }
        self.private.subscriptions.remove(&inbox.id);
        Ok(false)
    }

    /// A mailbox is gone because another device has blocked the contact, or because it has expired.
    async fn replace_if_lost(&mut self, contact: &str, inbox: &Inbox, error: Error) -> Result<(), Error> {
        let deleted = error.has_cause(mailbox::DELETED);
        // A new mailbox may not have reached this data centre.
        let pairing = self.pairing(contact)?;
        // An invitation's mailbox cannot be replaced, and a guest may have written to it elsewhere.
        let expected_until = match pairing.peer {
            Some(_) => inbox.created_ms.saturating_add(DAY_MS),
            None => pairing.expires_ms.saturating_add(OVERLAP_MS_MAX),
        };
        let is_missing = error.has_cause(mailbox::NOT_FOUND) && self.host.now_ms() > expected_until;
        if !(deleted || (is_missing && pairing.is_current(inbox))) {
            return Err(error);
        }
        self.read_identity().await?;
        self.private.subscriptions.remove(&inbox.id);
        let pairing = self.pairing_mut(contact)?;
        pairing.add_inbox(&Inbox {
            deleted,
            ..inbox.clone()
        });
        let is_current = pairing.is_current(inbox);
        let is_unused = pairing.peer.is_none();
        self.conversation(contact).unused = is_unused;
        if is_current && self.active_pairing(contact).is_ok() {
            self.replace_inbox(contact).await?;
        }
        Ok(())
    }

    async fn read_page(
        &mut self,
        contact: &str,
        inbox: &Inbox,
        connection: &Connection,
        page: Page,
    ) -> Result<(), Error> {
        // The missing entries may include a card, which the device that trimmed them has put in the vault.
        let mut is_fresh =
            page.truncated && !(page.entries.is_empty() && self.conversation(contact).incomplete);
        if is_fresh {
            self.read_identity().await?;
            self.conversation(contact).incomplete = true;
        }
        for entry in page.entries {
            let mut result = self.apply(contact, inbox, &entry.data.0);
            if result.is_err() && !std::mem::replace(&mut is_fresh, true) {
                self.read_identity().await?;
                result = self.apply(contact, inbox, &entry.data.0);
            }
            let now_ms = self.host.now_ms();
            let conversation = self.conversation(contact);
            if result.is_err() {
                if now_ms.abs_diff(*conversation.cursor(inbox).stalled_ms.get_or_insert(now_ms)) < STALL_MS {
                    return Err(Error::OutdatedRecord(self.account.clone()));
                }
                conversation.incomplete = true;
            }
            conversation.cursor(inbox).advance(entry, &connection.info);
        }
        Ok(())
    }

    /// Trims only entries whose messages are saved, and whose cards are in the server's vault.
    async fn trim(&mut self, contact: &str, inbox: &Inbox, connection: &Connection) -> Result<(), Error> {
        let Some(position) = self.conversation(contact).cursor(inbox).trim.clone() else {
            return Ok(());
        };
        self.save().await?;
        if self.conversation(contact).upload_ms.is_some() {
            self.upload_pairings().await?;
        }
        connection.trim(&self.host, inbox, position).await?;
        self.conversation(contact).cursor(inbox).trim = None;
        Ok(())
    }

    /// Ignores an entry that is damaged, forged or meant for another contact.
    fn apply(&mut self, contact: &str, inbox: &Inbox, data: &[u8]) -> Result<(), VaultIsOlder> {
        let (Some(envelope), Ok(pairing)) = (self.open_entry(inbox, data)?, self.listed_pairing(contact))
        else {
            return Ok(());
        };
        if envelope.pair != pairing.pair {
            return Ok(());
        }
        if envelope.signer.master == pairing.master {
            return self.apply_own(&pairing.clone(), inbox, envelope);
        }
        if let Some(card) = &envelope.card {
            self.apply_card(contact, inbox, card, &envelope);
        }
        let Ok(pairing) = self.pairing(contact) else {
            return Ok(());
        };
        let peer = pairing.peer.as_ref().ok_or(VaultIsOlder)?;
        if peer.master != envelope.signer.master {
            return Ok(());
        }
        let side = other_side(pairing.side());
        let retired = peer.removed.contains(&envelope.signer.device);
        let now_ms = self.host.now_ms();
        let stamp = self.stamp(pairing);
        let conversation = self.conversation(contact);
        // Confirming a future card would suppress it.
        if !retired && envelope.knows <= stamp {
            conversation.confirmed = conversation.confirmed.max(envelope.knows);
            // A card that is still unconfirmed was lost.
            if now_ms > conversation.announced_ms + DAY_MS {
                conversation.announced = (0, 0);
            }
        }
        self.apply_item(contact, side, retired, envelope.item);
        Ok(())
    }

    fn open_entry(&self, inbox: &Inbox, data: &[u8]) -> Result<Option<Envelope>, VaultIsOlder> {
        let boxed = entry::unseal(data, &inbox.outbox()).unwrap_or_default();
        let Some(reader) = crypto::box_recipient(&boxed) else {
            return Ok(None);
        };
        let pickle = self
            .state
            .vault
            .readers
            .pickles
            .get(&reader)
            .ok_or(VaultIsOlder)?;
        let signed = Olm::from_pickle(pickle).and_then(|mut reader| reader.open_box(&boxed));
        Ok(signed.and_then(|signed| Envelope::open(&signed)))
    }

    fn apply_own(
        &mut self,
        pairing: &Pairing,
        inbox: &Inbox,
        envelope: Envelope,
    ) -> Result<(), VaultIsOlder> {
        let pin = self.state.vault.contacts.get(&self.account);
        let retired = pin.is_none_or(|pin| pin.standing(&envelope.signer) != Standing::Current);
        let (generation, revision) = self.stamp(pairing);
        let conversation = self.conversation(&pairing.id);
        if !retired {
            if let Some(own) = envelope.card.and_then(|card| card.peer(&envelope.signer)) {
                if own.generation > generation || own.outbox.revision > revision {
                    return Err(VaultIsOlder);
                }
                let cursor = conversation.cursor(inbox);
                cursor.card = cursor.card.max((own.generation, own.outbox.revision));
            }
            let read = envelope.read.unwrap_or_default();
            conversation.read = conversation.read.max(read);
            conversation.read_copied = conversation.read_copied.max(read);
        }
        self.apply_item(&pairing.id, pairing.side(), retired, envelope.item);
        Ok(())
    }

    fn apply_card(&mut self, contact: &str, inbox: &Inbox, card: &Card, envelope: &Envelope) {
        let now_ms = self.host.now_ms();
        let (Some(peer), Ok(pairing)) = (card.peer(&envelope.signer), self.pairing_mut(contact)) else {
            return;
        };
        let before = pairing.clone();
        // Only the invitation's mailbox admits a new identity. The guest's removed devices keep its write
        // key, so that ends.
        let is_open = pairing.peer.is_none() || now_ms <= pairing.expires_ms.saturating_add(2 * DAY_MS);
        if card.writer.is_some() && inbox.id == pairing.pair && is_open {
            pairing.add_inbox(&Inbox {
                writer: card.writer,
                ..inbox.clone()
            });
            pairing.add_peer(&peer);
        } else if pairing
            .peer
            .as_ref()
            .is_some_and(|known| known.master == peer.master)
        {
            pairing.add_peer(&peer);
        }
        let has_changed = *pairing != before;
        let has_ended = pairing.ended;
        if has_changed && has_ended {
            self.conversation(contact).upload_by(0);
        } else if has_changed {
            self.upload_later(contact);
        }
    }

    fn apply_item(&mut self, contact: &str, side: char, retired: bool, item: Option<Item>) {
        let Some(item) = item.filter(|item| item.is_valid() && item.id.starts_with(side)) else {
            return;
        };
        let changed = (contact.to_owned(), item.message_id().to_owned());
        if self.conversation(contact).history.apply(Item { retired, ..item }) {
            self.private.changed.insert(changed);
        }
    }
}
