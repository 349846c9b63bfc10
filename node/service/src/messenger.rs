//! The messenger's features, which command 98 and the admin API share.
//!
//! A module declares its operations and decodes their inputs. It also handles them, unless its feature has
//! state.

mod accounts;
pub mod attachments;
mod audience;
mod calls;
mod conversations;
mod devices;
mod directory;
mod dispatch;
mod encryption;
mod fetch;
mod history;
mod invitations;
mod moderation;
mod network;
mod operation;
mod pins;
mod push;
mod reactions;
pub mod receipts;
pub mod recent_messages;
mod reports;
mod search;
mod signals;
mod streams;
mod typing;

pub use crate::chat::{Chat, Visibility};
pub use crate::content::allow_list::edit_for_others;
pub use crate::content::edit::merge_edit;
pub use audience::Attendee;
pub use dispatch::{policies, policy};
