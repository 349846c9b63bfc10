//! Validates the requests for a streamed message.
//!
//! The adapter looks the stream up by its [`message_id`] first, because a missing or duplicate stream takes
//! precedence over the other fields.

use crate::chat::Chat;
use crate::error::Error;
use crate::fields::{chat, invalid, required};
use std::collections::BTreeMap;
use tim_wire::IdScheme;
use tim_wire::extension::TimRequest;

/// A request to start a streamed message.
#[derive(Debug)]
pub struct Start {
    pub chat: Chat,
    /// The `id` of the stored message. It is not 0.
    pub id: i64,
    pub extend: Option<BTreeMap<String, String>>,
    /// Whether the stored message omits the white space at the start of the text.
    pub trim_start: bool,
}

pub fn message_id(request: &TimRequest) -> Result<i64, Error> {
    let id = request.message_id.filter(|id| *id != 0);
    id.ok_or_else(|| invalid("messageId", "this op requires a non-zero ID"))
}

pub fn start(ids: &IdScheme, id: i64, request: TimRequest) -> Result<Start, Error> {
    let chat = chat(ids, &request)?;
    let extend = request.extend;
    Ok(Start {
        chat,
        id,
        extend,
        trim_start: false,
    })
}

/// Returns the offset and the text of an `appendMessage` request.
pub fn piece(request: &TimRequest) -> Result<(usize, &str), Error> {
    let offset = required(offset(request)?, "offset")?;
    Ok((offset, required(request.text.as_deref(), "text")?))
}

pub fn offset(request: &TimRequest) -> Result<Option<usize>, Error> {
    let offset = request.offset.map(usize::try_from).transpose();
    offset.map_err(|_| invalid("offset", "must not be negative"))
}
