//! The records of a bulk import. Every source produces them, and the admin API accepts them as JSON Lines.
//! `docs/reference/import.md` describes the format.

mod line;
mod lines;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod lookup;
mod record;
#[allow(unused_qualifications, reason = "utoipa's macros name types by their path")]
mod result;
mod values;

pub use line::{LINE_BYTES_MAX, VERSION};
pub use lines::{Lines, split_line};
pub use lookup::{Gap, LOOKUP_ITEMS_MAX, Lookup, LookupResult, SourceMessage};
pub use record::{
    Account, Attachment, Audience, Block, Friendship, FriendshipState, Id, Identity, Member, MemberRole,
    Message, MessageRange, Profile, Reaction, ReadPosition, Record, Room, Time,
};
pub use result::{
    Assumption, BatchResult, Definition, Late, Mode, Note, Options, Outcome, Reference, Storage,
};

/// A record of a source, or why that part of the source cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    /// The place in the source, for people: `line 12`, or `table timmessage of database 2, row 7`.
    pub place: String,
    /// An error names its cause and remedy.
    pub record: Result<Record, String>,
}
