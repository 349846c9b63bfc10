//! The rules of the withdrawal log, which lets withdrawals of access and erasures outlive a rewind; see
//! `docs/design/withdrawal-log.md`.

mod conversation;
mod coverage;
mod replicated;
#[cfg(test)]
mod tests;

pub use conversation::{ConversationWithdrawal, MemberAccess, RoomAccess};
pub use coverage::{Coverage, Gap, Mark, SegmentId, StreamId};
pub use replicated::ReplicatedWithdrawal;
