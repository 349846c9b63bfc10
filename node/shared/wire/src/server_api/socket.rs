//! Frames of the admin WebSocket (`docs/reference/upstream-tim.md#tim-21-admin-websocket`): a command byte,
//! followed by a Thrift payload or by raw parts with separators.

use bytes::{BufMut, Bytes, BytesMut};

use super::beans::{AdmAck, AdmSubBean, AuthBean};
use crate::{DecodeError, Encoding, WireStruct};

/// Separates the parts of a push.
const MARK: u8 = 0x83;

/// The first byte of a frame.
pub mod socket_command {
    /// A ping, which the server echoes.
    pub const PING: u8 = 11;
    /// Authentication. The server also uses it for all acks.
    pub const AUTH: u8 = 12;
    /// A subscription request, or an event of a subscription.
    pub const SUBSCRIBE: u8 = 13;
    /// Bytes for a virtual room.
    pub const PUSH: u8 = 17;
}

/// A frame from a console user's program.
#[derive(Debug, Clone, PartialEq)]
pub enum SocketFrame {
    /// A ping.
    Ping,
    /// The caller's credentials.
    Auth(AuthBean),
    /// A subscription request.
    Subscribe(AdmSubBean),
    /// Bytes for a virtual room.
    Push {
        /// The virtual room.
        room: String,
        /// The account to push as.
        from: String,
        /// The data.
        data: Bytes,
    },
    /// Commands 14 to 16, and unknown commands. They have no effect.
    Other(u8),
}

impl SocketFrame {
    /// Parses a frame.
    ///
    /// # Errors
    /// The frame is empty, its payload is malformed, or a part is missing.
    pub fn read(frame: &Bytes) -> Result<Self, DecodeError> {
        let short = DecodeError::FrameTooShort { length: frame.len() };
        let Some(command) = frame.first() else {
            return Err(short);
        };
        let payload = frame.slice(1..);
        Ok(match *command {
            socket_command::PING => Self::Ping,
            socket_command::AUTH => Self::Auth(AuthBean::decode_payload(&payload, Encoding::Thrift)?),
            socket_command::SUBSCRIBE => {
                Self::Subscribe(AdmSubBean::decode_payload(&payload, Encoding::Thrift)?)
            }
            socket_command::PUSH => {
                let (room, rest) = part(&payload).ok_or(short.clone())?;
                let (from, data) = part(&rest).ok_or(short)?;
                Self::Push { room, from, data }
            }
            other => Self::Other(other),
        })
    }

    /// Encodes the frame.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        match self {
            Self::Ping => Bytes::from_static(&[socket_command::PING]),
            Self::Auth(bean) => framed(socket_command::AUTH, bean),
            Self::Subscribe(bean) => framed(socket_command::SUBSCRIBE, bean),
            Self::Push { room, from, data } => {
                let mut frame = BytesMut::with_capacity(3 + room.len() + from.len() + data.len());
                frame.put_u8(socket_command::PUSH);
                frame.put_slice(room.as_bytes());
                frame.put_u8(MARK);
                frame.put_slice(from.as_bytes());
                frame.put_u8(MARK);
                frame.put_slice(data);
                frame.freeze()
            }
            Self::Other(command) => Bytes::copy_from_slice(&[*command]),
        }
    }
}

/// Splits off the text before the next separator. IDs never contain the separator.
fn part(bytes: &Bytes) -> Option<(String, Bytes)> {
    let end = bytes.iter().position(|byte| *byte == MARK)?;
    let text = std::str::from_utf8(&bytes[..end]).ok()?.to_owned();
    Some((text, bytes.slice(end + 1..)))
}

fn framed(command: u8, payload: &impl WireStruct) -> Bytes {
    let payload = payload.encode_payload(Encoding::Thrift);
    let mut frame = BytesMut::with_capacity(1 + payload.len());
    frame.put_u8(command);
    frame.put_slice(&payload);
    frame.freeze()
}

/// Encodes an ack.
#[must_use]
pub fn socket_answer(ack: &AdmAck) -> Bytes {
    framed(socket_command::AUTH, ack)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn socket_frames_match_the_specification() {
        let push = SocketFrame::Push {
            room: "ab".to_owned(),
            from: "c".to_owned(),
            data: Bytes::from_static(&[MARK, 1]),
        };
        assert_eq!(push.to_bytes(), &[17, b'a', b'b', 0x83, b'c', 0x83, 0x83, 1][..]);
        assert_eq!(SocketFrame::read(&push.to_bytes()), Ok(push));
        let ack = AdmAck {
            ok: Some(true),
            ..AdmAck::default()
        };
        assert_eq!(socket_answer(&ack), &[0x0c, 0x11, 0][..]);
        for broken in [
            &[][..],
            &[17, b'a'],
            &[17, b'a', 0x83, b'c'],
            &[17, 0xff, 0x83, 0x83],
            &[12],
            &[13, 0x1e],
        ] {
            assert!(
                SocketFrame::read(&Bytes::copy_from_slice(broken)).is_err(),
                "{broken:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn any_parsed_frame_round_trips(bytes: Vec<u8>) {
            if let Ok(frame) = SocketFrame::read(&bytes.into()) {
                prop_assert_eq!(SocketFrame::read(&frame.to_bytes()), Ok(frame));
            }
        }
    }
}
