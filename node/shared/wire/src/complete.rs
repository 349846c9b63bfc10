//! [`extension`](crate::extension), with the complete structs in place of the frozen ones.
//!
//! Nodes and the clients' internals use this module. It is not a stable interface: its structs gain fields in
//! any release.

use bytes::Bytes;

use crate::{Encoding, WireStruct as _};

pub use crate::extension::directory::{TimDirectory, TimOpenRoom, TimPerson};
pub use crate::extension::fetch::TimFetch;
pub use crate::extension::network::{TimNetwork, TimOutbox, TimOutboxEvent};
pub use crate::extension::request::{TimRequest, report};
pub use crate::extension::response::{
    TimConversation, TimEvent, TimIce, TimIceServer, TimInvitation, TimLinkPreview, TimMention, TimResponse,
};
pub use crate::extension::*;

/// Builds the frame that carries a response or an event.
#[must_use]
pub fn response_frame(response: &TimResponse, encoding: Encoding) -> Bytes {
    frame(&response.encode_payload(encoding))
}
