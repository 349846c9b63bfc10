//! Big-data frames (`docs/protocols/wire.md#big-data`): `[command] [length]? [target] [separator] [data]`.
//! timjs sends the long form, which has the length. timgo and atim send the short form.
//!
//! The content determines the form. If bytes 1 to 4 equal the message's length, it is the long form. If they
//! exceed the maximum length and the first of them is a text character, the target begins there. Otherwise
//! they announce a frame that continues in further messages.

use bytes::{Bytes, BytesMut};

use super::FLAG;
use crate::Command;

/// The command byte, four bytes of length, and at least one more.
const LONG_FORM_LENGTH_MIN: usize = 6;
const LENGTH_FIELD_END: usize = 5;
/// The lowest byte in account and room IDs. A length that begins with such a byte would exceed 512 MiB.
const TEXT_FROM: u8 = 0x20;

/// A complete big-data frame.
#[derive(Clone, PartialEq, Eq)]
pub struct BigData {
    /// 95, 96 or 97.
    pub command: Command,
    /// The target account or virtual room. In commands 95 and 96 from the server, the sender.
    pub node: String,
    /// The data.
    pub data: Bytes,
}

/// Omits the account and the data, which must not reach a log.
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

/// The result of parsing a client's WebSocket message as a big-data frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BigDataPiece {
    /// A whole frame.
    Complete(BigData),
    /// The beginning of a frame of `length` bytes; the following messages of the socket belong to it.
    First {
        /// Length of the whole frame.
        length: usize,
    },
    /// The beginning of a frame that exceeds the size limit. The response is error 4114 of type 96, and the
    /// rest of the frame is skipped.
    TooLarge {
        /// Length of the whole frame.
        length: usize,
    },
    /// The frame exceeds its announced length. The response is error 4114 of type 96.
    TooLong,
    /// The separator is missing, or the target before it is not text. The response is the same as for
    /// [`Self::TooLong`].
    NoTarget,
    /// Too short to be a frame. It gets no response.
    Ignored,
}

impl BigData {
    /// Parses one message with a big-data command. `length_max` is the maximum frame size in bytes.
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

    /// Parses a frame from the server, which never has a length.
    #[must_use]
    pub fn parse_from_server(command: Command, payload: &Bytes) -> Option<Self> {
        match complete(command, payload) {
            BigDataPiece::Complete(big_data) => Some(big_data),
            _ => None,
        }
    }

    /// Encodes the frame as the server sends it.
    #[must_use]
    pub fn server_frame(&self) -> Bytes {
        let mut frame = BytesMut::with_capacity(2 + self.node.len() + self.data.len());
        frame.extend_from_slice(&[self.command.number()]);
        self.write_body(&mut frame);
        frame.freeze()
    }

    /// Encodes the frame as a client sends it, with its length.
    #[must_use]
    pub fn client_frame(&self) -> Bytes {
        let length = LENGTH_FIELD_END + self.node.len() + 1 + self.data.len();
        let mut frame = BytesMut::with_capacity(length);
        frame.extend_from_slice(&[self.command.number()]);
        // Every WebSocket implementation on the path rejects frames of 4 GiB anyway.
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

/// Returns the byte that terminates the target: `|` for text, and 0x83 for binary data.
const fn separator(command: Command) -> u8 {
    if matches!(command, Command::BigString) {
        b'|'
    } else {
        0x83
    }
}

/// Returns whether `byte` terminates the target. timjs sends a zero instead of `|`, because it stores the
/// character in a numeric array. No ID contains a zero.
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
    /// The bytes received so far, unless the frame is skipped.
    collected: BytesMut,
    /// The number of bytes received.
    arrived: usize,
    length: usize,
    /// The frame is skipped: its bytes are counted and discarded.
    is_passed_over: bool,
}

impl BigDataAssembler {
    /// Creates an assembler for frames of at most `length_max` bytes.
    #[must_use]
    pub const fn new(length_max: usize) -> Self {
        Self {
            length_max,
            begun: None,
        }
    }

    /// Returns whether a frame is incomplete. Every message then belongs to it, whatever its first byte.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.begun.is_some()
    }

    /// Returns the bytes held for the incomplete frame.
    #[must_use]
    pub fn collected_length(&self) -> usize {
        self.begun.as_ref().map_or(0, |begun| begun.collected.len())
    }

    /// Skips the incomplete frame: its remaining bytes are counted and discarded, and it ends with
    /// [`BigDataPiece::Ignored`].
    pub fn pass_over(&mut self) {
        if let Some(begun) = &mut self.begun {
            begun.collected = BytesMut::new();
            begun.is_passed_over = true;
        }
    }

    /// Adds a message. Returns `None` while a frame is incomplete. An oversized frame is skipped.
    ///
    /// # Errors
    /// Returns the message if it exceeds the incomplete frame's announced length. As in upstream tim, that
    /// frame is discarded, and the caller treats the message as a new frame.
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
            // Allocate as bytes arrive, never by the announced length.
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
