//! Putting entries in a private contact's mailbox, and their copies in the own one.

use super::Identity;
use crate::crypto::{self, Address};
use crate::encoding::{Key, to_json};
use crate::private::MailboxHost;
use crate::private::entry::{self, Card, Envelope};
use crate::private::mailbox::{self, Inbox, Outbox};
use crate::vault::{Pairing, Peer};
use crate::{Device, Error};

/// After this time, a poll leaves the rest of the queue to the next one, so that a slow cluster does not
/// occupy the device.
const DELIVERY_MS_MAX: u64 = 500;

const INVITATION_CLOSED: [&str; 2] = [mailbox::INVITATION_USED, mailbox::INVITATION_EXPIRED];

fn has_failed(result: &Result<(), Error>, causes: &[&str]) -> bool {
    (result.as_ref()).is_err_and(|error| causes.iter().any(|cause| error.has_cause(cause)))
}

/// The two sides of a contact that can be written to.
struct Sides {
    identity: Identity,
    pairing: Pairing,
    inbox: Inbox,
    peer: Peer,
}

impl Sides {
    fn new(identity: Identity, pairing: &Pairing) -> Option<Self> {
        Some(Self {
            identity,
            inbox: pairing.inboxes.last()?.clone(),
            peer: pairing.peer.clone()?,
            pairing: pairing.clone(),
        })
    }

    const fn envelope(&self) -> Envelope {
        Envelope {
            signer: self.identity.signer,
            pair: self.pairing.pair,
            knows: (self.peer.generation, self.peer.outbox.revision),
            item: None,
            card: None,
            read: None,
        }
    }

    fn card(&self, writer: Option<Key>) -> Envelope {
        let card = Card {
            record: self.identity.record.clone(),
            mailbox: self.inbox.outbox(),
            writer,
        };
        Envelope {
            card: Some(card),
            ..self.envelope()
        }
    }
}

impl<H: MailboxHost> Device<H> {
    /// Puts a guest's first entry, which replaces the invitation's write key.
    pub(super) async fn greet(&mut self, pairing: &Pairing, invitation: Key) -> Result<(), Error> {
        let sides = Sides::new(self.identity().await?, pairing).ok_or(Error::InactiveContact)?;
        let Peer { reader, outbox, .. } = &sides.peer;
        let card = sides.card(Some(outbox.writer));
        self.put(&card, *reader, outbox, Some(invitation)).await
    }

    /// Sends what is queued. A failure at either mailbox does not hold up the other.
    pub(super) async fn flush(&mut self, contact: &str) -> Result<(), Error> {
        let identity = self.identity().await?;
        let pairing = self.active_pairing(contact).ok();
        let Some(sides) = pairing.and_then(|pairing| Sides::new(identity, pairing)) else {
            return Ok(());
        };
        let mut delivered = self.deliver(&sides).await;
        // A rewind has lost the write key that replaced the invitation's.
        if has_failed(&delivered, &[mailbox::WRONG_KEY])
            && let Some(invitation) = sides.pairing.invitation
            && sides.peer.outbox.id == sides.pairing.pair
        {
            delivered = match self.greet(&sides.pairing, invitation).await {
                Ok(()) => self.deliver(&sides).await,
                refused => refused,
            };
        }
        if has_failed(&delivered, &[mailbox::DELETED]) || has_failed(&delivered, &INVITATION_CLOSED) {
            self.conversation(contact).gone = Some(sides.peer.outbox.id);
            delivered = Ok(());
        }
        let cards = self.copy_card(&sides).await;
        let copied = self.copy(&sides).await.and(cards);
        if has_failed(&copied, &[mailbox::WRONG_KEY]) {
            Box::pin(self.restore_writer(&sides)).await?;
        }
        delivered.and(copied)
    }

    /// Uses the own invitation on behalf of its guest, whose write key a rewind has lost. Moves if that is
    /// too late.
    async fn restore_writer(&mut self, sides: &Sides) -> Result<(), Error> {
        let Sides {
            pairing, identity, ..
        } = sides;
        let Some(inbox) = pairing.inboxes.iter().find(|inbox| inbox.id == pairing.pair) else {
            return Ok(());
        };
        let card = sides.card(None);
        let outbox = inbox.outbox();
        let result = (self.put(&card, identity.reader, &outbox, Some(inbox.first_writer()))).await;
        if !has_failed(&result, &INVITATION_CLOSED) {
            return result;
        }
        if pairing.is_current(inbox) {
            return self.replace_inbox(&pairing.id).await;
        }
        self.conversation(&pairing.id).cursor(inbox).card = self.stamp(pairing);
        Ok(())
    }

    async fn deliver(&mut self, sides: &Sides) -> Result<(), Error> {
        let Sides { pairing, peer, .. } = sides;
        let contact = pairing.id.as_str();
        let stamp = self.stamp(pairing);
        if !self.conversation(contact).is_reachable(pairing) {
            return Ok(());
        }
        let started_ms = self.host.now_ms();
        if self.conversation(contact).must_announce(pairing, stamp) {
            self.put(&sides.card(None), peer.reader, &peer.outbox, None)
                .await?;
            let now_ms = self.host.now_ms();
            let conversation = self.conversation(contact);
            conversation.announced = stamp;
            conversation.announced_ms = now_ms;
        }
        while let Some(id) = self.conversation(contact).undelivered.first().cloned() {
            let envelope = Envelope {
                item: self.conversation(contact).history.get(&id).cloned(),
                ..sides.envelope()
            };
            self.put(&envelope, peer.reader, &peer.outbox, None).await?;
            let conversation = self.conversation(contact);
            conversation.undelivered.remove(0);
            conversation.uncopied.push(id.clone());
            self.private.changed.insert((contact.to_owned(), id));
            if self.host.now_ms().abs_diff(started_ms) >= DELIVERY_MS_MAX {
                break;
            }
        }
        Ok(())
    }

    /// Tells the other devices of a new reader or mailbox, in every mailbox that they may be reading.
    async fn copy_card(&mut self, sides: &Sides) -> Result<(), Error> {
        let Sides {
            pairing, identity, ..
        } = sides;
        let stamp = self.stamp(pairing);
        let mut result = Ok(());
        for inbox in self.conversation(&pairing.id).inboxes(pairing) {
            if self
                .conversation(&pairing.id)
                .must_copy_card(pairing, inbox, stamp)
            {
                match self
                    .put(&sides.card(None), identity.reader, &inbox.outbox(), None)
                    .await
                {
                    Ok(()) => self.conversation(&pairing.id).cursor(inbox).card = stamp,
                    Err(error) => result = Err(error),
                }
            }
        }
        result
    }

    async fn copy(&mut self, sides: &Sides) -> Result<(), Error> {
        let contact = sides.pairing.id.as_str();
        let reader = sides.identity.reader;
        let outbox = sides.inbox.outbox();
        loop {
            let conversation = self.conversation(contact);
            let next = conversation.uncopied.first();
            let read = conversation.read;
            if next.is_none() && read <= conversation.read_copied {
                return Ok(());
            }
            let envelope = Envelope {
                item: next.and_then(|id| conversation.history.get(id)).cloned(),
                read: Some(read),
                ..sides.envelope()
            };
            self.put(&envelope, reader, &outbox, None).await?;
            let conversation = self.conversation(contact);
            conversation.read_copied = read;
            conversation.uncopied.drain(..conversation.uncopied.len().min(1));
        }
    }

    async fn put(
        &mut self,
        envelope: &Envelope,
        reader: Address,
        outbox: &Outbox,
        invitation: Option<Key>,
    ) -> Result<(), Error> {
        let connection = self.connect(&outbox.url).await?;
        let signed = self.olm.sign(envelope);
        let data = entry::seal(&signed, reader, outbox).ok_or(Error::InactiveContact)?;
        // `data` differs each time.
        let key = crypto::sha256(&[signed, to_json(&reader), to_json(outbox)].concat());
        connection.put(&self.host, outbox, key, data, invitation).await
    }
}
