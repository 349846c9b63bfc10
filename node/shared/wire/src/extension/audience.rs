//! What the sessions that attend a room learn about it.

use std::collections::BTreeMap;

use crate::wire_struct::wire_struct;

/// A value of `TimAttendedRoom.audience`: watchers read.
pub const READERS: &str = "readers";
/// A value of `TimAttendedRoom.audience`: watchers with an account also send and react.
pub const WRITERS: &str = "writers";

/// A value of `TimEvent.reason`: the room has no audience any more, or was deleted.
pub const WITHDRAWN: &str = "withdrawn";
/// A value of `TimEvent.reason`: the account is banned from the room.
pub const BANNED: &str = "banned";
/// A value of `TimEvent.reason`: the session can attend again later.
pub const UNAVAILABLE: &str = "unavailable";

wire_struct! {
    /// A room that the session attends.
    #[derive(Debug)]
    pub struct TimAttendedRoom {
        /// Its ID.
        required 1 "room" room: String,
        /// The backend's name for it.
        required 2 "name" name: String,
        /// `readers` or `writers`.
        required 3 "audience" audience: String,
        /// The number of sessions that attend it, including this one.
        required 4 "viewers" viewers: i32,
        /// Whether the caller is a member, which gets its messages by ordinary delivery.
        required 5 "member" member: bool,
        /// Whether it is closed.
        required 6 "closed" closed: bool,
        /// Whether only its moderators can send.
        required 7 "announcement" announcement: bool,
        /// The pause that it demands between two messages of an account that is no moderator.
        optional 8 "slowModeSeconds" slow_mode_seconds: i32,
        /// Its topic.
        optional 9 "topic" topic: String,
        /// Its cover image.
        optional 10 "cover" cover: String,
        /// Its application-defined number.
        optional 11 "kind" kind: i64,
        /// Its application-defined strings.
        optional 12 "extend" extend: BTreeMap<String, String>,
    }
}

wire_struct! {
    /// The part of an author's profile that watchers see. A field of more than 1 KiB is left out.
    #[derive(Debug)]
    pub struct TimAuthor {
        /// The account.
        required 1 "account" account: String,
        /// The profile's `name`.
        optional 2 "name" name: String,
        /// The profile's `nickName`.
        optional 3 "nickName" nick_name: String,
        /// The profile's `cover`.
        optional 4 "cover" cover: String,
    }
}
