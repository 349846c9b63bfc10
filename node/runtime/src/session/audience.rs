//! What the sessions of this node that attend a room share: its details, and frames that are encoded once.

use crate::expiring::ExpiringCache;
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_core::conversation::{Entry, EntryKind, Room};
use tim_core::id::{AccountId, ConversationId, MessageKey, RoomId, Seq};
use tim_core::placement;
use tim_core::stream::audience::Admission;
use tim_peer::envelope::{Envelope, EnvelopeError};
use tim_wire::extension::message::{BACKEND, DISPLAYED_AUTHOR};
use tim_wire::extension::{TimEvent, TimResponse, response_frame};
use tim_wire::frame::server_frame;
use tim_wire::{Command, Encoding, Tid, TimMessage, WireStruct};

/// The accounts that this node has recently shown to a room's audience as authors.
pub(crate) type Authors = ExpiringCache<(ConversationId, AccountId), ()>;

/// Counts for all rooms, so that a room which is attended again does not repeat a generation.
static GENERATIONS: AtomicU64 = AtomicU64::new(0);

/// A change in a room that a session attends.
#[derive(Debug)]
pub enum AudienceInput {
    Admitted(Arc<AttendedRoom>, Box<Admission>),
    /// A slow session skips them.
    Frames(ConversationId, Arc<[AudienceFrame]>),
    /// The attendance is over, which the frame says.
    Ended(ConversationId, Arc<AudienceFrame>),
}

/// A room that sessions of this node attend.
pub struct AttendedRoom {
    pub id: RoomId,
    pub conversation: ConversationId,
    /// Held during a read whose result all sessions share.
    pub reading: tokio::sync::Mutex<()>,
    details: Mutex<Arc<Room>>,
    generation: AtomicU64,
    authors: Arc<Authors>,
}

impl std::fmt::Debug for AttendedRoom {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("AttendedRoom").finish_non_exhaustive()
    }
}

impl AttendedRoom {
    pub(crate) fn new(details: Arc<Room>, authors: Arc<Authors>) -> Self {
        let room = Self {
            id: details.id.clone(),
            conversation: placement::room_conversation(&details.id),
            reading: tokio::sync::Mutex::default(),
            details: Mutex::new(details),
            generation: AtomicU64::new(0),
            authors,
        };
        room.outdate_pages();
        room
    }

    /// Returns the room's row, of which only what watchers see is current.
    pub fn details(&self) -> Arc<Room> {
        Arc::clone(&self.details.lock())
    }

    pub(crate) fn set_details(&self, details: Arc<Room>) {
        *self.details.lock() = details;
        self.outdate_pages();
    }

    /// A page whose read has begun in this generation reflects all that the sessions have been told.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Call this before a session learns of a change to the messages or the pins.
    pub fn outdate_pages(&self) {
        let next = GENERATIONS.fetch_add(1, Ordering::SeqCst) + 1;
        self.generation.fetch_max(next, Ordering::SeqCst);
    }

    /// Records that the audience sees a message, and so may read the profile of its author.
    pub fn note_author(&self, message: &TimMessage) {
        let author = match message.from_tid.as_ref().map(|from| from.node.as_str()) {
            Some(BACKEND) => {
                let displayed = message
                    .extend
                    .as_ref()
                    .and_then(|extend| extend.get(DISPLAYED_AUTHOR));
                displayed.map(String::as_str)
            }
            sender => sender,
        };
        if let Some(author) = author.and_then(|author| AccountId::new(author).ok()) {
            self.authors.insert((self.conversation, author), ());
        }
    }

    pub fn is_author(&self, account: &AccountId) -> bool {
        self.authors.contains_key(&(self.conversation, account.clone()))
    }

    /// Returns an event of this room without further fields.
    pub fn event(&self, kind: &str) -> TimEvent {
        TimEvent {
            kind: kind.to_owned(),
            room: Some(self.id.as_str().to_owned()),
            ..TimEvent::default()
        }
    }

    /// Encodes an entry as history shows it, which names the sender's account but not its device.
    pub(crate) fn frame_of(&self, entry: &Entry) -> Result<AudienceFrame, EnvelopeError> {
        let (body, stamp) = Envelope::open(&entry.body)?.listed(entry, &entry.sender, false)?;
        let mut message = body.message(stamp)?;
        if entry.kind == EntryKind::RoomRevoke {
            // Its sender may be a moderator who has never written, and watchers learn of no members.
            message.from_tid = Some(Tid::of(BACKEND));
        }
        self.note_author(&message);
        let encode = |encoding| server_frame(Command::Message, None, &message.encode_payload(encoding));
        Ok(AudienceFrame {
            origin: Some(Origin {
                sender: entry.sender.clone(),
                key: entry.key,
                seq: entry.seq,
            }),
            thrift: encode(Encoding::Thrift),
            json: encode(Encoding::Json),
        })
    }
}

/// Lets a session recognise its own entry.
#[derive(Debug)]
pub struct Origin {
    pub sender: AccountId,
    pub key: MessageKey,
    pub seq: Seq,
}

/// An entry or an event, in both encodings. It has no sync ID, so all sessions send the same bytes.
#[derive(Debug)]
pub struct AudienceFrame {
    /// `None` for an event.
    pub origin: Option<Origin>,
    thrift: Bytes,
    json: Bytes,
}

impl AudienceFrame {
    pub fn of_event(event: TimEvent) -> Self {
        let response = TimResponse {
            event: Some(event),
            ..TimResponse::default()
        };
        Self {
            origin: None,
            thrift: response_frame(&response, Encoding::Thrift),
            json: response_frame(&response, Encoding::Json),
        }
    }

    pub fn bytes(&self, encoding: Encoding) -> &Bytes {
        match encoding {
            Encoding::Thrift => &self.thrift,
            Encoding::Json => &self.json,
        }
    }
}
