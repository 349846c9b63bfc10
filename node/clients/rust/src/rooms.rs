//! Room membership and messages.
//!
//! The response to an operation arrives as an [`crate::Event::Ack`] (`t` is the operation, `n` the room and
//! `n2` the account), or as the resulting notice, list or room details.

use std::collections::BTreeMap;

use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{TimMessage, TimNodes, TimReq, TimRoomBean};

use crate::{Client, RequestError, SendError, Sent};

/// `TimReq.reqInt` of a new room.
const PRIVATE: i64 = 1;
const OPEN: i64 = 2;
/// `TimReq.rtype` of a room's history.
const HISTORY: i32 = 2;

impl Client {
    /// Sends a text to a room, and waits until it is stored.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn send_to_room(&self, room: &str, text: &str) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            data_string: Some(text.to_owned()),
            ..TimMessage::to_room(room, operation::NORMAL)
        })
        .await
    }

    /// Revokes this account's message in a room, by its number (`mid`).
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn revoke_in_room(&self, room: &str, mid: i64) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            mid: Some(mid),
            ..TimMessage::to_room(room, operation::REVOKE)
        })
        .await
    }

    /// Returns a room's messages up to number `mid`, or the latest without it, newest first. Only members may
    /// read them.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn room_history(
        &self,
        room: &str,
        mid: Option<i64>,
        limit: u32,
    ) -> Result<Vec<TimMessage>, RequestError> {
        self.pull(HISTORY, room, mid, limit).await
    }

    /// Creates a room, whose ID arrives in the acknowledgement. Joining a private room needs the approval of
    /// its founder or a manager.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn create_room(&self, topic: &str, private: bool) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::NEW_ROOM),
            node: Some(topic.to_owned()),
            req_int: Some(if private { PRIVATE } else { OPEN }),
            ..TimReq::default()
        })
        .await
    }

    /// Joins an open room, or requests to join a private one, with a text for its founder and managers.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn join_room(&self, room: &str, text: &str) -> Result<(), SendError> {
        self.send_business(TimReq {
            req_str: Some(text.to_owned()),
            ..of_room(business::ADD_ROOM, room, None)
        })
        .await
    }

    /// Adds an account to a room. A server that requires consent only [invites](Self::accept_invitation) a
    /// non-friend.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn pull_into_room(&self, room: &str, account: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::PULL_ROOM, room, Some(account)))
            .await
    }

    /// Rejects a request to join a room.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn refuse_room(&self, room: &str, account: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::REFUSE_ROOM, room, Some(account)))
            .await
    }

    /// Removes an account from a room.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn kick_from_room(&self, room: &str, account: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::KICK_ROOM, room, Some(account)))
            .await
    }

    /// Removes an account from a room and bans it.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn ban_from_room(&self, room: &str, account: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::BLOCK_ROOM_MEMBER, room, Some(account)))
            .await
    }

    /// Leaves a room.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn leave_room(&self, room: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::LEAVE_ROOM, room, None))
            .await
    }

    /// Leaves and blocks a room. This account cannot be added again until it joins by itself.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn block_room(&self, room: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::BLOCK_ROOM, room, None))
            .await
    }

    /// Cancels a room that this account has founded and is the only member of.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn cancel_room(&self, room: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::CANCEL_ROOM, room, None))
            .await
    }

    /// Requests this account's rooms, which arrive as an [`crate::Event::Nodes`]. An empty list gets no
    /// response.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_rooms(&self) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::USER_ROOMS),
            ..TimReq::default()
        })
        .await
    }

    /// Requests the members of a room that this account belongs to.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_room_members(&self, room: &str) -> Result<(), SendError> {
        self.send_business(of_room(business::ROOM_USERS, room, None))
            .await
    }

    /// Requests the details of rooms, which arrive as an [`crate::Event::Nodes`]. Rooms that do not exist are
    /// omitted.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_room_info(&self, rooms: &[&str]) -> Result<(), SendError> {
        self.send_nodes(&TimNodes {
            ntype: node_kind::ROOM_INFO,
            nodelist: Some(rooms.iter().map(|room| (*room).to_owned()).collect()),
            ..TimNodes::default()
        })
        .await
    }

    /// Like [`Self::request_room_info`], for the room that the application's backend has declared as `name`.
    /// The response has its ID and details if this account is a member, and is otherwise empty.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_room_by_name(&self, name: &str) -> Result<(), SendError> {
        self.request_room_info(&[&format!("name:{name}")]).await
    }

    /// Updates the given fields of a room's details, and leaves the others unchanged. The founder may also
    /// set the managers and transfer ownership.
    ///
    /// # Errors
    /// There is no connection, or the data exceeds the frame size limit.
    pub async fn change_room(&self, room: &str, bean: TimRoomBean) -> Result<(), SendError> {
        self.send_nodes(&TimNodes {
            ntype: node_kind::MODIFY_ROOM,
            roommap: Some(BTreeMap::from([(room.to_owned(), bean)])),
            ..TimNodes::default()
        })
        .await
    }
}

fn of_room(rtype: i32, room: &str, account: Option<&str>) -> TimReq {
    TimReq {
        rtype: Some(rtype),
        node: Some(room.to_owned()),
        node2: account.map(str::to_owned),
        ..TimReq::default()
    }
}
