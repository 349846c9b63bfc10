//! Keeping private contacts in step with their mailboxes and the vault.

use super::Identity;
use crate::crypto;
use crate::encoding::Bytes;
use crate::private::conversation::Conversation;
use crate::private::entry::Stamp;
use crate::private::mailbox::Connection;
use crate::private::{DAY_MS, MINUTE_MS, MailboxHost};
use crate::vault::Pairing;
use crate::{Device, Error, Status};

const BACKOFF_MS_MIN: u64 = 500;
const BACKOFF_MS_MAX: u64 = MINUTE_MS;
/// Entries that came as events are fetched after this time or number, to advance the position and trim.
const PUSHED_MS_MAX: u64 = 2_000;
const PUSHED_MAX: usize = 64;
/// How long a device tries to delete a mailbox on a cluster that does not respond.
const CLOSING_MS: u64 = 30 * DAY_MS;

impl<H: MailboxHost> Device<H> {
    /// Exchanges private contacts with the account's other devices, and gets tokens. Opens no connection.
    ///
    /// Call it after logging in, after removing a device or resetting the identity, and every few minutes.
    pub async fn private_sync(&mut self) -> Result<(), Error> {
        match self.sync().await? {
            Status::Ready => {}
            status => return Err(Error::NotReady(status)),
        }
        self.erase_blocked();
        self.mark_uploaded();
        self.identity().await?;
        // Existing contacts need no tokens, and a cluster may offer none.
        self.stock_tokens().await.ok();
        self.save().await
    }

    /// Returns the IDs of the contacts to [poll](Device::private_poll) now. Makes no request.
    pub fn private_due(&self) -> Vec<String> {
        if self.is_removed() {
            return Vec::new();
        }
        let now_ms = self.host.now_ms();
        let is_due = |pairing: &&Pairing| match self.private.failures.get(&pairing.id) {
            Some((failed_ms, backoff_ms)) => now_ms.abs_diff(*failed_ms) >= *backoff_ms,
            None => self.has_work(pairing),
        };
        self.pairings()
            .filter(is_due)
            .map(|pairing| pairing.id.clone())
            .collect()
    }

    /// Reports that the connection without a login to `url` has closed or can be opened again, which makes
    /// its contacts due.
    pub fn private_disconnected(&mut self, url: &str) {
        self.private.subscriptions.retain(|_, (known, _)| known != url);
        let mut failures = std::mem::take(&mut self.private.failures);
        for (contact, (_, backoff_ms)) in &mut failures {
            let is_affected = self.pairing(contact).is_ok_and(|pairing| {
                pairing.inboxes.iter().any(|inbox| inbox.url == url)
                    || pairing.peer.as_ref().is_some_and(|peer| peer.outbox.url == url)
            });
            if is_affected {
                *backoff_ms = BACKOFF_MS_MIN;
            }
        }
        self.private.failures = failures;
    }

    /// Reads and subscribes to the contact's mailboxes, and sends what is queued. After an error, it is due
    /// again with a backoff.
    pub async fn private_poll(&mut self, contact: &str) -> Result<(), Error> {
        self.pairing(contact)?;
        // Recorded first, so that a cancelled poll is due again too.
        let failures = &mut self.private.failures;
        let backoff_ms = failures.get(contact).map_or(0, |(_, backoff_ms)| 2 * backoff_ms);
        let backoff_ms = backoff_ms.clamp(BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        failures.insert(contact.to_owned(), (self.host.now_ms(), backoff_ms));
        self.private.pushed.remove(contact);

        let result = Box::pin(self.exchange(contact)).await;
        self.erase_blocked();
        self.state.private.limit_history();
        let result = result.and(self.save().await);
        if result.is_ok() || self.pairing(contact).is_err() {
            self.private.failures.remove(contact);
        } else {
            let failure = (self.host.now_ms(), backoff_ms);
            self.private.failures.insert(contact.to_owned(), failure);
        }
        result
    }

    fn has_work(&self, pairing: &Pairing) -> bool {
        let empty = Conversation::default();
        let conversation = self
            .state
            .private
            .conversations
            .get(&pairing.id)
            .unwrap_or(&empty);
        if self.state.private.drafts.contains_key(&pairing.id) || self.is_upload_due(conversation) {
            return true;
        }
        if self.has_ended(pairing) {
            return pairing.inboxes.iter().any(|inbox| !inbox.deleted);
        }
        let is_old = |(since_ms, count): &(u64, usize)| {
            *count >= PUSHED_MAX || self.host.now_ms().abs_diff(*since_ms) >= PUSHED_MS_MAX
        };
        let inboxes = conversation.inboxes(pairing);
        let subscriptions = &self.private.subscriptions;
        inboxes.iter().any(|inbox| !subscriptions.contains_key(&inbox.id))
            || self.private.pushed.get(&pairing.id).is_some_and(is_old)
            || conversation.must_send(pairing, self.stamp(pairing))
    }

    fn is_upload_due(&self, conversation: &Conversation) -> bool {
        conversation
            .upload_ms
            .is_some_and(|time_ms| time_ms <= self.host.now_ms())
    }

    /// Reads before it sends, so that nothing is encrypted to a reader that a stored card has replaced.
    async fn exchange(&mut self, contact: &str) -> Result<(), Error> {
        self.finish_acceptance(contact).await?;
        self.identity().await?;
        let received = self.receive(contact).await;
        if self.has_ended(self.pairing(contact)?) && !matches!(received, Ok(None)) {
            return self.close(contact).await;
        }
        let Some(replaced) = received? else {
            return Ok(());
        };
        // The other devices must be able to read a mailbox before the contact learns of it.
        self.upload_if_due(contact).await?;
        self.flush(contact).await.and(replaced)
    }

    /// Deletes the mailboxes of a contact that has ended.
    async fn close(&mut self, contact: &str) -> Result<(), Error> {
        let now_ms = self.host.now_ms();
        if !std::mem::replace(&mut self.pairing_mut(contact)?.ended, true) {
            self.conversation(contact).upload_by(0);
        }
        // Otherwise another device would take a deleted mailbox for an expired one, and replace it.
        self.upload_if_due(contact).await?;
        let mut result = Ok(());
        for mut inbox in self.pairing(contact)?.inboxes.clone() {
            if inbox.deleted {
                continue;
            }
            let since_ms = *self.conversation(contact).closing_ms.get_or_insert(now_ms);
            match self.delete_inbox(&inbox).await {
                Err(error) if now_ms < since_ms + CLOSING_MS => result = Err(error),
                _ => {
                    inbox.deleted = true;
                    self.pairing_mut(contact)?.add_inbox(&inbox);
                    self.upload_later(contact);
                }
            }
        }
        result
    }

    pub(super) fn erase_blocked(&mut self) {
        for (contact, conversation) in &mut self.state.private.conversations {
            let pairing = self.state.vault.readers.pairings.get(contact);
            if pairing.is_some_and(|pairing| pairing.blocked) {
                *conversation = Conversation {
                    upload_ms: conversation.upload_ms,
                    closing_ms: conversation.closing_ms,
                    ..Conversation::default()
                };
            }
        }
    }

    /// Schedules an upload at a random time within a day, because one right after the contact's own would
    /// link the two accounts.
    pub(super) fn upload_later(&mut self, contact: &str) {
        let delay_ms = 10 * MINUTE_MS + u64::from_le_bytes(crypto::random()) % DAY_MS;
        let time_ms = self.host.now_ms() + delay_ms;
        self.conversation(contact).upload_by(time_ms);
    }

    async fn upload_if_due(&mut self, contact: &str) -> Result<(), Error> {
        let conversation = self.state.private.conversations.get(contact);
        if conversation.is_some_and(|conversation| self.is_upload_due(conversation)) {
            self.upload_pairings().await?;
        }
        Ok(())
    }

    pub(super) async fn upload_pairings(&mut self) -> Result<(), Error> {
        Box::pin(self.upload_pins()).await?.ok();
        self.mark_uploaded();
        Ok(())
    }

    fn mark_uploaded(&mut self) {
        let conversations = self.state.private.conversations.values_mut();
        conversations.for_each(|conversation| conversation.upload_ms = None);
    }

    pub(super) fn stamp(&self, pairing: &Pairing) -> Stamp {
        (self.own_generation(), pairing.revision())
    }

    fn own_generation(&self) -> u64 {
        let pin = self.state.vault.contacts.get(&self.account);
        pin.map_or(0, |pin| pin.generation)
    }

    /// Returns the cached identity, unless this device knows of a newer one.
    pub(super) async fn identity(&mut self) -> Result<Identity, Error> {
        let is_current = |identity: &Identity| {
            (Some(identity.signer.master), identity.generation) == (self.own_master(), self.own_generation())
                && identity.signer.device == self.olm.signing_key()
                && !self.is_removed()
        };
        match self.private.identity.clone().filter(is_current) {
            Some(identity) => Ok(identity),
            None => self.read_identity().await,
        }
    }

    /// Reads the own record, and merges the vault into this device's copy.
    pub(super) async fn read_identity(&mut self) -> Result<Identity, Error> {
        let own = Box::pin(self.refresh()).await?;
        let identity = Identity {
            record: Bytes(own.stored.record),
            generation: own.record.generation,
            reader: own.record.reader,
            signer: own.signer,
        };
        self.private.identity = Some(identity.clone());
        Ok(identity)
    }

    pub(super) async fn connect(&mut self, url: &str) -> Result<Connection, Error> {
        let connection = Connection::open(&self.host, url).await?;
        let subscriptions = &mut self.private.subscriptions;
        subscriptions.retain(|_, (known, nonce)| known != url || *nonce == connection.info.nonce);
        Ok(connection)
    }
}
