//! The tim wire protocol, which unmodified tim clients speak: frames, structs in both encodings, error codes
//! and identifiers.
//!
//! Everything here is pure: bytes in, values out. Nothing reads a socket, a clock or a random source.
//!
//! ```text
//! client -> server   [cmd | json bit]            [payload]      frame::ClientFrame
//! server -> client   [cmd | sync bit] [sync id]? [payload]      frame::ServerFrame
//!                                                  |
//!                                   WireStruct, in the connection's Encoding
//! ```
//!
//! `docs/protocols/frames.md` specifies the format, and `docs/protocols/wire.md` the behaviour.

pub mod account_id;
mod base58;
mod command;
mod connection_id;
mod decode_error;
mod element_memory;
mod encoding;
mod error_code;
pub mod extension;
pub mod forwarded;
pub mod frame;
pub mod http_call;
mod json;
mod login_token;
mod message_body;
pub mod server_api;
mod stored_password;
pub mod structs;
pub mod thrift;
mod wire_struct;

pub use account_id::IdScheme;
pub use command::Command;
pub use connection_id::{ConnectionId, NoConnectionId};
pub use decode_error::DecodeError;
pub use encoding::Encoding;
pub use error_code::ErrorCode;
pub use frame::{ClientFrame, ClientRequest, ServerFrame};
pub use json::read_value as read_json;
pub use login_token::LoginToken;
pub use message_body::{MessageBody, MessageStamp, message_list_payload};
pub use stored_password::{StoredPassword, UnknownForm};
pub use structs::{
    Tid, TimAck, TimAuth, TimError, TimMessage, TimMessageList, TimNodes, TimPresence, TimReq, TimRoomBean,
    TimStream, TimUserBean, Token,
};
pub use wire_struct::{Field, WireStruct};
