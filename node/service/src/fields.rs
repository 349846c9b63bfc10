//! Validators for the fields that several operations of command 98 share. Each error names its field.

use crate::chat::Chat;
use crate::error::Error;
use crate::tim;
use std::ops::Deref;
use tim_core::id::{AccountId, Mid, RoomId};
use tim_wire::IdScheme;
use tim_wire::extension::TimRequest;

/// The page size of a request without a `limit`.
const LIMIT_DEFAULT: u32 = 50;

/// A request that is being decoded. It dereferences to the raw fields, and its methods return validated ones.
pub(crate) struct Fields<'a> {
    pub(crate) request: &'a TimRequest,
    pub(crate) ids: &'a IdScheme,
    pub(crate) caller: &'a AccountId,
}

impl Deref for Fields<'_> {
    type Target = TimRequest;

    fn deref(&self) -> &TimRequest {
        self.request
    }
}

impl Fields<'_> {
    pub(crate) fn chat(&self) -> Result<Chat, Error> {
        chat(self.ids, self.request)
    }

    pub(crate) fn room(&self) -> Result<RoomId, Error> {
        let room = required(self.room.as_deref(), "room")?;
        tim::room(self.ids, Some(room), "request.room", Error::Invalid)
    }

    pub(crate) fn mid(&self) -> Result<Mid, Error> {
        required(self.optional_mid()?, "mid")
    }

    pub(crate) fn optional_mid(&self) -> Result<Option<Mid>, Error> {
        match self.mid {
            Some(mid @ ..=0) => Err(invalid("mid", &format!("{mid}; must be positive"))),
            mid => Ok(mid.map(|mid| Mid(mid.cast_unsigned()))),
        }
    }

    pub(crate) fn limit(&self) -> Result<u32, Error> {
        match self.limit {
            Some(limit @ ..=0) => Err(invalid("limit", &format!("{limit}; must be positive"))),
            limit => Ok(limit.map_or(LIMIT_DEFAULT, i32::cast_unsigned)),
        }
    }
}

/// Returns the conversation that either `peer` or `room` names.
pub(crate) fn chat(ids: &IdScheme, request: &TimRequest) -> Result<Chat, Error> {
    match (request.peer.as_deref(), request.room.as_deref()) {
        (peer @ Some(_), None) => tim::account(ids, peer, "request.peer").map(Chat::Peer),
        (None, room @ Some(_)) => tim::room(ids, room, "request.room", Error::Invalid).map(Chat::Room),
        _ => Err(invalid("peer", "this op requires exactly one of peer and room")),
    }
}

pub(crate) fn required<T>(value: Option<T>, field: &str) -> Result<T, Error> {
    value.ok_or_else(|| invalid(field, "missing; this op requires it"))
}

pub(crate) fn invalid(field: &str, problem: &str) -> Error {
    Error::Invalid(format!("request.{field}: {problem}"))
}
