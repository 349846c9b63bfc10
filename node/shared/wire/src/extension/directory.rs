//! The results of the people directory.

use crate::wire_struct::wire_struct;

wire_struct! {
    /// The directory's settings for the caller and its tenant.
    #[derive(Debug)]
    pub struct TimDirectory {
        /// Whether `searchPeople` and `searchRooms` are available.
        required 1 "enabled" enabled: bool,
        /// Whether searches omit the caller.
        required 2 "unlisted" unlisted: bool,
        /// Whether the caller can write to people who are not its friends.
        required 3 "nonFriendMessages" non_friend_messages: bool,
        /// Set if `watchPresence` is available.
        optional 4 "presence" presence: bool,
    }
}

wire_struct! {
    /// A person in the directory.
    #[derive(Debug)]
    pub struct TimPerson {
        /// The account's ID.
        required 1 "account" account: String,
        /// The first 256 bytes of the profile's `nickName`, or else of its `name`.
        required 2 "name" name: String,
    }
}

wire_struct! {
    /// A room that can be joined without approval.
    #[derive(Debug)]
    pub struct TimOpenRoom {
        /// The room's ID.
        required 1 "room" room: String,
        /// The first 256 bytes of its topic.
        required 2 "topic" topic: String,
        /// Its number of members.
        required 3 "members" members: i32,
    }
}
