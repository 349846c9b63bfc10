//! Big-data frames (section 15): `[command] [length]? [target] [separator] [data]`, in the form with the
//! length that timjs sends and the one without that timgo and atim send.
//!
//! Which form a frame has is decided by its content: bytes 1…4 equal to the length of the message say the
//! long form; a number above any allowed length whose first byte is text says that the target begins there; anything else
//! announces more messages that belong to this one.

use bytes::{Bytes, BytesMut};

use super::FLAG;
use crate::Command;

/// First byte, four bytes of length, and at least one more.
const LONG_FORM_LENGTH_MIN: usize = 6;
const LENGTH_FIELD_END: usize = 5;
/// Ids of accounts and rooms consist of bytes from here on. A length that begins with one says more than 512 MiB.
const TEXT_FROM: u8 = 0x20;

/// A complete big-data frame.
#[derive(Clone, PartialEq, Eq)]
pub struct BigData {
    /// 95, 96 or 97.
    pub command: Command,
    /// Account, or virtual room; towards clients of 95 and 96 the sender.
    pub node: String,
    /// The data.
    pub data: Bytes,
}

/// Leaves out who and what: no account and no content may reach a log.
impl std::fmt::Debug for BigData {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { command, data, .. } = self;
        formatter
            .debug_struct("BigData")
            .field("command", command)
            .field("data_length", &data.len())
            .finish_non_exhaustive()
    }
}

/// What a WebSocket message of a client is, seen as a big-data frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BigDataPiece {
    /// A whole frame.
    Complete(BigData),
    /// The beginning of a frame of `length` bytes; the following messages of the socket belong to it.
    First {
        /// Length of the whole frame.
        length: usize,
    },
    /// The same of a frame that is larger than allowed: answered with 4114 of type 96, and what follows of it is passed over.
    TooLarge {
        /// Length of the whole frame.
        length: usize,
    },
    /// Longer than it says: answered with 4114 of type 96.
    TooLong,
    /// Without the separator of its command, or with something before it that is no text: answered like one that
    /// is too long.
    NoTarget,
    /// Too short to mean anything: passed over in silence.
    Ignored,
}

impl BigData {
    /// Looks at one message whose command is a big-data one. `length_max` is the largest frame allowed, in
    /// bytes.
    #[must_use]
    pub fn parse(frame: &Bytes, length_max: usize) -> BigDataPiece {
        let Some(command) = big_command(frame) else {
            return BigDataPiece::Ignored;
        };
        if frame.len() < LONG_FORM_LENGTH_MIN {
            return BigDataPiece::Ignored;
        }
        let announced = announced_length(frame);
        if announced == frame.len() {
            return complete(command, &frame.slice(LENGTH_FIELD_END..));
        }
        if announced > length_max && frame[1] >= TEXT_FROM {
            return complete(command, &frame.slice(1..));
        }
        if announced < frame.len() {
            return BigDataPiece::TooLong;
        }
        if announced > length_max {
            return BigDataPiece::TooLarge { length: announced };
        }
        BigDataPiece::First { length: announced }
    }

    /// Reads the form that the server sends: never with a length.
    #[must_use]
    pub fn parse_from_server(command: Command, payload: &Bytes) -> Option<Self> {
        match complete(command, payload) {
            BigDataPiece::Complete(big_data) => Some(big_data),
            _ => None,
        }
    }

    /// The frame that the server sends.
    #[must_use]
    pub fn server_frame(&self) -> Bytes {
        let mut frame = BytesMut::with_capacity(2 + self.node.len() + self.data.len());
        frame.extend_from_slice(&[self.command.number()]);
        self.write_body(&mut frame);
        frame.freeze()
    }

    /// The frame that a client sends, with its length.
    #[must_use]
    pub fn client_frame(&self) -> Bytes {
        let length = LENGTH_FIELD_END + self.node.len() + 1 + self.data.len();
        let mut frame = BytesMut::with_capacity(length);
        frame.extend_from_slice(&[self.command.number()]);
        // Frames of 4 GiB are refused by every WebSocket on the way.
        frame.extend_from_slice(&u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
        self.write_body(&mut frame);
        frame.freeze()
    }

    fn write_body(&self, frame: &mut BytesMut) {
        frame.extend_from_slice(self.node.as_bytes());
        frame.extend_from_slice(&[separator(self.command)]);
        frame.extend_from_slice(&self.data);
    }
}

fn big_command(frame: &[u8]) -> Option<Command> {
    let number = frame.first()? & !FLAG;
    Command::from_number(number).filter(|command| command.is_big_data())
}

fn announced_length(frame: &[u8]) -> usize {
    let field = frame
        .get(1..)
        .and_then(|rest| rest.first_chunk::<4>())
        .copied()
        .unwrap_or_default();
    usize::try_from(u32::from_be_bytes(field)).unwrap_or(usize::MAX)
}

/// Text ends its target with `|`, bytes with 0x83.
const fn separator(command: Command) -> u8 {
    if matches!(command, Command::BigString) {
        b'|'
    } else {
        0x83
    }
}

/// Whether the target ends here. timjs means `|` and writes a zero, since it puts the text into an array of numbers; no id has
/// one.
fn ends_target(command: Command, byte: u8) -> bool {
    byte == separator(command) || (command == Command::BigString && byte == 0)
}

fn complete(command: Command, body: &Bytes) -> BigDataPiece {
    let Some(end) = body.iter().position(|byte| ends_target(command, *byte)) else {
        return BigDataPiece::NoTarget;
    };
    match std::str::from_utf8(&body[..end]) {
        Ok(node) => BigDataPiece::Complete(BigData {
            command,
            node: node.to_owned(),
            data: body.slice(end + 1..),
        }),
        Err(_) => BigDataPiece::NoTarget,
    }
}

/// Joins the messages of one socket into big-data frames, in bounded memory.
#[derive(Debug)]
pub struct BigDataAssembler {
    length_max: usize,
    begun: Option<Begun>,
}

#[derive(Debug)]
struct Begun {
    /// What has come, unless it is passed over.
    collected: BytesMut,
    /// How much that was.
    arrived: usize,
    length: usize,
    /// It is counted and not kept.
    is_passed_over: bool,
}

impl BigDataAssembler {
    /// For frames of at most `length_max` bytes.
    #[must_use]
    pub const fn new(length_max: usize) -> Self {
        Self {
            length_max,
            begun: None,
        }
    }

    /// Whether a frame was begun: then every message of the socket belongs to it, whatever its first byte.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.begun.is_some()
    }

    /// Bytes held for a begun frame.
    #[must_use]
    pub fn collected_length(&self) -> usize {
        self.begun.as_ref().map_or(0, |begun| begun.collected.len())
    }

    /// From now on what comes of the begun frame is counted and not kept. Its end is [`BigDataPiece::Ignored`].
    pub fn pass_over(&mut self) {
        if let Some(begun) = &mut self.begun {
            begun.collected = BytesMut::new();
            begun.is_passed_over = true;
        }
    }

    /// Takes a message. Nothing while a begun frame is not yet whole; one that is too large is passed over. As with the
    /// reference, a message that overshoots the frame ends it and stands for itself: the caller treats [`Err`] as a new frame.
    ///
    /// # Errors
    /// Gives the message back when it overshoots the begun frame.
    pub fn push(&mut self, message: Bytes) -> Result<Option<BigDataPiece>, Bytes> {
        let Some(mut begun) = self.begun.take() else {
            return Ok(self.begin(&message));
        };
        begun.arrived += message.len();
        if begun.arrived > begun.length {
            return Err(message);
        }
        if !begun.is_passed_over {
            begun.collected.extend_from_slice(&message);
        }
        if begun.arrived < begun.length {
            self.begun = Some(begun);
            return Ok(None);
        }
        if begun.is_passed_over {
            return Ok(Some(BigDataPiece::Ignored));
        }
        Ok(Some(BigData::parse(&begun.collected.freeze(), self.length_max)))
    }

    fn begin(&mut self, message: &Bytes) -> Option<BigDataPiece> {
        let (piece, length, collected) = match BigData::parse(message, self.length_max) {
            // Memory is taken as bytes arrive, never as announced.
            BigDataPiece::First { length } => (None, length, BytesMut::from(&message[..])),
            BigDataPiece::TooLarge { length } => {
                (Some(BigDataPiece::TooLarge { length }), length, BytesMut::new())
            }
            piece => return Some(piece),
        };
        self.begun = Some(Begun {
            collected,
            arrived: message.len(),
            length,
            is_passed_over: piece.is_some(),
        });
        piece
    }
}
