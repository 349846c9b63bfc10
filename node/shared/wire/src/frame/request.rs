//! Client frames with their payloads decoded.

use super::ClientFrame;
use crate::{
    Command, DecodeError, TimAuth, TimMessage, TimNodes, TimPresence, TimReq, TimStream, WireStruct,
};

/// A request of a client.
#[derive(Debug, Clone, PartialEq)]
pub enum ClientRequest {
    /// Confirms the delivery with this sync ID.
    Confirm {
        /// The sync id.
        sync_id: i32,
    },
    /// Heartbeat.
    Ping,
    /// Create an account.
    Register(TimAuth),
    /// Create a login token.
    Token(TimAuth),
    /// Log in.
    Login(TimAuth),
    /// Request offline messages.
    OfflineMessages,
    /// Send presence to the whole roster.
    BroadcastPresence(TimPresence),
    /// Send presence to named accounts.
    Presence(TimPresence),
    /// Request history.
    PullMessages(TimReq),
    /// Virtual-room operation.
    VirtualRoom(TimReq),
    /// Roster or room operation.
    Business(TimReq),
    /// Profile or room query, or update.
    Nodes(TimNodes),
    /// A message, revoke or burn. Their three commands are handled alike.
    Message {
        /// 90, 92 or 93, for an error response.
        command: Command,
        /// The message.
        message: TimMessage,
    },
    /// Data for a virtual room.
    Stream(TimStream),
    /// A big-data frame. Pass its messages unchanged to [`super::BigDataAssembler`].
    BigData {
        /// 95, 96 or 97.
        command: Command,
    },
    /// A command that clients cannot send, or that does not exist.
    Unknown {
        /// Its number.
        number: u8,
    },
}

impl ClientFrame {
    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload is not valid for the command.
    pub fn request(&self) -> Result<ClientRequest, DecodeError> {
        let Some(command) = self.command() else {
            return Ok(ClientRequest::Unknown { number: self.number });
        };
        Ok(match command {
            Command::Ack => ClientRequest::Confirm {
                sync_id: self.confirmed_sync_id()?,
            },
            Command::Ping => ClientRequest::Ping,
            Command::Register => ClientRequest::Register(self.decode()?),
            Command::Token => ClientRequest::Token(self.decode()?),
            Command::Auth => ClientRequest::Login(self.decode()?),
            Command::OfflineMessages => ClientRequest::OfflineMessages,
            Command::BroadcastPresence => ClientRequest::BroadcastPresence(self.decode()?),
            Command::Presence => ClientRequest::Presence(self.decode()?),
            Command::PullMessages => ClientRequest::PullMessages(self.decode()?),
            Command::VirtualRoom => ClientRequest::VirtualRoom(self.decode()?),
            Command::Business => ClientRequest::Business(self.decode()?),
            Command::Nodes => ClientRequest::Nodes(self.decode()?),
            Command::Message | Command::RevokeMessage | Command::BurnMessage => ClientRequest::Message {
                command,
                message: self.decode()?,
            },
            Command::Stream => ClientRequest::Stream(self.decode()?),
            Command::BigString | Command::BigBinary | Command::BigBinaryStream => {
                ClientRequest::BigData { command }
            }
            Command::OfflineEnd | Command::Logout => ClientRequest::Unknown { number: self.number },
        })
    }

    /// Decodes the payload as one struct.
    ///
    /// # Errors
    /// The payload is malformed.
    pub fn decode<T: WireStruct>(&self) -> Result<T, DecodeError> {
        T::decode_payload(&self.payload, self.encoding)
    }
}
