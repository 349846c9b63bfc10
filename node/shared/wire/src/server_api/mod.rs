//! The server API of tim 2.1 (`docs/reference/upstream-tim.md#tim-21-server-api`): Thrift calls over TCP, in
//! the compact protocol with message envelopes.
//!
//! There is no framing, so only parsing a message finds its end. [`Scanner`] does that incrementally, and
//! examines each byte once. A complete message is parsed as a [`Message`], whose arguments are a [`Call`].
//!
//! ```text
//! 0x82  type << 5 | 1  sequence number (varint)  name (varint length, bytes)  arguments: a struct
//! ```

mod beans;
mod call;
mod envelope;
mod scanner;
mod socket;
#[cfg(test)]
mod tests;

pub use beans::{
    AdmAck, AdmMessage, AdmMessageBroadcast, AdmMessageList, AdmModifyUserInfo, AdmNodeList, AdmOnlineUser,
    AdmPresence, AdmPresenceBroadcast, AdmProxyMessage, AdmRoomBean, AdmSubBean, AdmSubOnlineBean,
    AdmSysBlockList, AdmSysBlockUser, AdmTidList, AdmToken, AdmVroomBean, AuthBean, Nodes,
};
pub use call::{
    ByNode, Call, CreateRoom, DelOfflineMsg, ModifyPwd, OfflineMsg, Pull, ToNode, VirtualRoomSub, WithRoom,
    result,
};
pub use envelope::{ApplicationError, ApplicationErrorKind, Message, MessageKind, NAME_BYTES_MAX};
pub use scanner::Scanner;
pub use socket::{SocketFrame, socket_answer, socket_command};

use crate::DecodeError;

/// Why a connection's input is not a valid call. The rest of the stream cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// Not the compact protocol, or another version of it.
    #[error("the message starts with {first:#04x} {second:#04x}; expected Thrift compact protocol version 1")]
    Form {
        /// The first byte.
        first: u8,
        /// The second byte.
        second: u8,
    },
    /// The method name exceeds the maximum length.
    #[error("the method name is {length} bytes; the limit is {NAME_BYTES_MAX}")]
    Name {
        /// Its length.
        length: u64,
    },
    /// A message exceeds the size limit.
    #[error("the message exceeds {limit} bytes")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
    /// The message's content is malformed.
    #[error("{0}")]
    Content(#[from] DecodeError),
}
