//! The checks that need no state. They run before the conversation is locked.

use bytes::Bytes;
use tim_core::conversation::EventRef;
use tim_core::id::MessageKey;

use crate::admit::may_erase;
use crate::event::{Class, PURPOSE};
use crate::signature::{decode, first_half};
use crate::{Body, Erasure, Error, Header, HostRecord, MAX_EVENT_BYTES, Network, Signed, Transfer};

/// One check of [`Rules::verify`] or [`Rules::admit`]. The simulator skips each in turn and must notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// The event is at most [`MAX_EVENT_BYTES`].
    Size,
    /// The origin has signed the header.
    Signature,
    /// The header is well-formed, and its `mid` is above its dependencies.
    Format,
    /// The body matches its hash.
    BodyHash,
    /// The sender's master key has signed the attached host record.
    RecordSignature,
    /// A host record in an event or a proof names the sender and the origin.
    RecordSubject,
    /// A missing body was erased by a host of an account that may erase it.
    ErasureAuthority,
    /// The proof of erasure concerns this event.
    ErasureTarget,
    /// The peer hosts a participant.
    Peer,
    /// This cluster hosts a participant.
    Recipient,
    /// The recipient of a first event has room for another request.
    OpenRequests,
    /// The `mid` is not far in the future.
    Clock,
    /// The dependencies and the target are stored.
    Dependencies,
    /// An attached host record counts only if it is newer than the log's.
    RecordOrder,
    /// The origin hosts the sender.
    Origin,
    /// The sender owns the registers that it writes.
    Registers,
    /// The sender of content is a friend or a member on arrival.
    Membership,
    /// The sender may edit or erase the target.
    Target,
    /// Content is encrypted.
    Ciphertext,
    /// Grants are the sender's own and are for addresses.
    Grants,
    /// A member list is the founder's.
    MemberList,
    /// A room begins with its creation.
    Creation,
    /// A blocked or removed sender causes no notice.
    Notice,
    /// Registers are written again after a host was dropped.
    Restatement,
}

impl Check {
    /// Every check.
    pub const ALL: [Self; 24] = [
        Self::Size,
        Self::Signature,
        Self::Format,
        Self::BodyHash,
        Self::RecordSignature,
        Self::RecordSubject,
        Self::ErasureAuthority,
        Self::ErasureTarget,
        Self::Peer,
        Self::Recipient,
        Self::OpenRequests,
        Self::Clock,
        Self::Dependencies,
        Self::RecordOrder,
        Self::Origin,
        Self::Registers,
        Self::Membership,
        Self::Target,
        Self::Ciphertext,
        Self::Grants,
        Self::MemberList,
        Self::Creation,
        Self::Notice,
        Self::Restatement,
    ];
}

/// The admission rules of one network.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    network: Network<'a>,
    is_ciphertext: fn(&Header, &Bytes) -> bool,
    #[cfg(debug_assertions)]
    skipped: Option<Check>,
}

/// An event that has passed [`Rules::verify`].
#[derive(Debug, Clone)]
pub struct Event {
    pub(crate) id: EventRef,
    pub(crate) header: Header,
    pub(crate) transfer: Transfer,
    pub(crate) record: Option<Signed<HostRecord>>,
    /// The message that the proof of erasure is about.
    pub(crate) erased: Option<(EventRef, Header)>,
}

impl Event {
    /// Returns its identity.
    #[must_use]
    pub fn id(&self) -> EventRef {
        self.id
    }

    /// Returns its header.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the host record that it carries.
    #[must_use]
    pub fn record(&self) -> Option<&Signed<HostRecord>> {
        self.record.as_ref()
    }

    /// Returns it as it was received.
    #[must_use]
    pub fn transfer(&self) -> &Transfer {
        &self.transfer
    }
}

impl<'a> Rules<'a> {
    /// Creates the rules. `is_ciphertext` returns whether a message body has the form of an encrypted one and
    /// agrees with its header, because bodies are opaque to this crate.
    #[must_use]
    pub fn new(network: Network<'a>, is_ciphertext: fn(&Header, &Bytes) -> bool) -> Self {
        Self {
            network,
            is_ciphertext,
            #[cfg(debug_assertions)]
            skipped: None,
        }
    }

    /// Plants a bug for the simulator to find. It exists only with debug assertions.
    #[cfg(debug_assertions)]
    #[must_use]
    pub fn skipping(self, skipped: Option<Check>) -> Self {
        Self { skipped, ..self }
    }

    #[cfg(debug_assertions)]
    pub(crate) fn skips(&self, check: Check) -> bool {
        self.skipped == Some(check)
    }

    #[cfg(not(debug_assertions))]
    pub(crate) fn skips(&self, _: Check) -> bool {
        false
    }

    pub(crate) fn require<E>(&self, check: Check, holds: bool, error: E) -> Result<(), E> {
        (holds || self.skips(check)).then_some(()).ok_or(error)
    }

    /// Decodes an encoded [`Transfer`] and checks everything that does not depend on the conversation.
    ///
    /// # Errors
    /// If the event is invalid. Every cluster refuses the same bytes.
    pub fn verify(&self, bytes: &[u8]) -> Result<Event, Error> {
        self.require(
            Check::Size,
            bytes.len() <= MAX_EVENT_BYTES,
            Error::TooLarge(MAX_EVENT_BYTES),
        )?;
        let transfer: Transfer = decode(bytes)?;
        let (id, header) = self.verify_header(&transfer.header)?;
        let record = header.record.as_deref();
        let record = record
            .map(|record| self.verify_record(record, &header))
            .transpose()?;
        let erased = match &transfer.body {
            Body::Present(body) => {
                self.require(
                    Check::BodyHash,
                    Header::hash_body(body) == header.body_hash,
                    Error::BodyHash,
                )?;
                let is_plain = header.class() == Some(Class::Content) && !(self.is_ciphertext)(&header, body);
                self.require(Check::Ciphertext, !is_plain, Error::Plaintext)?;
                None
            }
            Body::Erased(erasure) => Some(self.verify_erasure(erasure)?),
            Body::Expired(target) => self.verify_expiry(&header, target.as_deref()).map(|()| None)?,
        };
        Ok(Event {
            id,
            header,
            transfer,
            record,
            erased,
        })
    }

    pub(crate) fn verify_header(&self, bytes: &[u8]) -> Result<(EventRef, Header), Error> {
        // A proof of erasure holds three headers, and must fit into one event.
        self.require(
            Check::Size,
            bytes.len() <= MAX_HEADER_BYTES,
            Error::TooLarge(MAX_HEADER_BYTES),
        )?;
        let document = self.network.parse::<Header>(PURPOSE, bytes)?;
        let is_signed = self.network.is_signed_by(&document, &document.value.origin.0);
        self.require(Check::Signature, is_signed, Error::Signature)?;
        if !self.skips(Check::Format) {
            document.value.validate()?;
        }
        let mid = document.value.mid;
        let id = MessageKey(first_half(document.digest));
        Ok((EventRef { mid, id }, document.value))
    }

    fn verify_record(&self, bytes: &[u8], header: &Header) -> Result<Signed<HostRecord>, Error> {
        let record =
            Signed::<HostRecord>::verify_if(self.network, bytes, !self.skips(Check::RecordSignature))?;
        let fits = record.address == header.sender && record.hosts.contains(&header.origin);
        self.require(
            Check::RecordSubject,
            fits,
            Error::Record("expected the event's sender and origin"),
        )?;
        Ok(record)
    }

    /// Verifies a proof of erasure. Any record of the eraser counts, even an outdated one. Otherwise a
    /// cluster that voids the eraser would wait forever for a body that the other clusters have deleted.
    fn verify_erasure(&self, erasure: &Erasure) -> Result<(EventRef, Header), Error> {
        let (_, eraser) = self.verify_header(&erasure.eraser)?;
        let (id, message) = self.verify_header(&erasure.message)?;
        let is_authorised = eraser.class() == Some(Class::Erase)
            && eraser.target == Some(id)
            && eraser.conversation().id() == message.conversation().id()
            && may_erase(&eraser, &message)
            && self.verify_record(&erasure.record, &eraser).is_ok();
        self.require(Check::ErasureAuthority, is_authorised, Error::UnprovenErasure)?;
        Ok((id, message))
    }
}

const MAX_HEADER_BYTES: usize = 64 << 10;
