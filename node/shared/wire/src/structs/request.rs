//! A request with a few numbered parameters.

use crate::wire_struct::wire_struct;

wire_struct! {
    /// A request; `rtype` selects the operation within the command.
    #[derive(Debug)]
    pub struct TimReq {
        /// The operation.
        optional 1 "rtype" rtype: i32,
        /// An account or a room.
        optional 2 "node" node: String,
        /// A second account.
        optional 3 "node2" node2: String,
        /// A first number.
        optional 4 "reqInt" req_int: i64,
        /// A second number.
        optional 5 "reqInt2" req_int2: i64,
        /// A first text.
        optional 6 "reqStr" req_str: String,
        /// A second text.
        optional 7 "reqStr2" req_str2: String,
    }
}

pub mod business {
    //! `TimReq.rtype` of command 41 and `TimMessage.bnType` of its notices
    //! (`docs/protocols/wire.md#direct-messages-and-friends` and `#rooms`).

    /// List the friends.
    pub const ROSTER: i32 = 1;
    /// List the rooms one is in.
    pub const USER_ROOMS: i32 = 2;
    /// List the members of a room.
    pub const ROOM_USERS: i32 = 3;
    /// Send or accept a friend request.
    pub const ADD_ROSTER: i32 = 4;
    /// Notice only: the friendship is established.
    pub const FRIEND: i32 = 5;
    /// End a friendship.
    pub const REMOVE_ROSTER: i32 = 6;
    /// Block an account.
    pub const BLOCK_ROSTER: i32 = 7;
    /// Create a room.
    pub const NEW_ROOM: i32 = 8;
    /// Join a room, or request to join.
    pub const ADD_ROOM: i32 = 9;
    /// Notice only: the account has been admitted to the room.
    pub const PASS_ROOM: i32 = 10;
    /// Refuse an applicant.
    pub const REFUSE_ROOM: i32 = 11;
    /// Add an account to a room.
    pub const PULL_ROOM: i32 = 12;
    /// Remove a member from a room.
    pub const KICK_ROOM: i32 = 13;
    /// Leave and block a room.
    pub const BLOCK_ROOM: i32 = 14;
    /// Ban an account from a room.
    pub const BLOCK_ROOM_MEMBER: i32 = 15;
    /// Leave a room.
    pub const LEAVE_ROOM: i32 = 16;
    /// Cancel a room.
    pub const CANCEL_ROOM: i32 = 17;
    /// List the accounts one blocks.
    pub const BLOCK_ROSTER_LIST: i32 = 18;
    /// List the rooms one blocks.
    pub const BLOCK_ROOM_LIST: i32 = 19;
    /// List the accounts a room has banned.
    pub const BLOCK_ROOM_MEMBER_LIST: i32 = 20;
    /// Change the password.
    pub const MODIFY_AUTH: i32 = 21;
}

pub mod virtual_room {
    //! `TimReq.rtype` of command 22 (`docs/protocols/wire.md#virtual-rooms`).

    /// Create a virtual room.
    pub const CREATE: i32 = 1;
    /// Remove a virtual room.
    pub const REMOVE: i32 = 2;
    /// Allow an account to push.
    pub const GRANT: i32 = 3;
    /// Revoke an account's permission to push.
    pub const WITHDRAW: i32 = 4;
    /// Subscribe to a virtual room.
    pub const SUBSCRIBE: i32 = 5;
    /// Unsubscribe from a virtual room.
    pub const UNSUBSCRIBE: i32 = 6;
}
