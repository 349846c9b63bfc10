//! The records of version 0.4.0 that have grown since, and the methods that use them. All else uses
//! [`complete`].

use serde::{Deserialize, Serialize};

use crate::{
    Attachment, CallRecord, Config, Contact, ConversationId, ConversationList, ItemState, Messenger, Options,
    OutgoingFile, Protection, Reaction, Receipt, Result, Status, Timeline, complete,
};

const LOGOUT_MILLIS: u32 = 5000;

/// Declares a released type, and its conversion from the complete one. `= function` converts a field.
macro_rules! frozen {
    ($(#[$meta:meta])* struct $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty $(= $convert:expr)?,)* }) => {
        #[doc = concat!("[`complete::", stringify!($name), "`] with the fields of version 0.4.0.")]
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        $(#[$meta])*
        #[allow(clippy::exhaustive_structs, reason = "released")]
        pub struct $name {
            $(
                #[doc = concat!("See [`field@complete::", stringify!($name), "::", stringify!($field), "`].")]
                $(#[$field_meta])*
                pub $field: $type,
            )*
        }

        impl From<complete::$name> for $name {
            fn from(complete: complete::$name) -> Self {
                Self { $($field: $(($convert))?(complete.$field),)* }
            }
        }
    };
    (enum $name:ident { $($variant:ident $({ $($field:ident: $type:ty),* })?,)* }) => {
        #[doc = concat!("[`complete::", stringify!($name), "`] with the records of version 0.4.0.")]
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[allow(clippy::exhaustive_enums, clippy::large_enum_variant, reason = "released")]
        #[allow(missing_docs, reason = "the complete type has them")]
        pub enum $name {
            $($variant $({ $($field: $type),* })?,)*
        }

        impl From<complete::$name> for $name {
            fn from(complete: complete::$name) -> Self {
                match complete {
                    $(complete::$name::$variant $({ $($field),* })? => Self::$variant $({ $($field: $field.into()),* })?,)*
                }
            }
        }
    };
}

frozen! {
    enum Event {
        Status { status: Status },
        Message { conversation: ConversationId, item: Item },
        FriendRequest { account: String },
        SendFailed { conversation: ConversationId, id: i64, reason: String },
        Rewind,
        Overflow,
    }
}

frozen! {
    #[derive(Serialize, Deserialize)]
    #[serde(default)]
    struct Conversation {
        id: ConversationId,
        title: String,
        timestamp: i64,
        preview: Option<Item> = |item: Option<complete::Item>| item.map(Into::into),
        unread: u32,
        mentions: u32,
        read_mid: i64,
        contact: Contact,
        members: u32,
        is_moderator: bool,
        is_invited: bool,
        is_pinned: bool,
        is_muted: bool,
        is_encrypted: bool,
        #[serde(skip)]
        draft: String,
        #[serde(skip)]
        unsent: u32,
    }
}

frozen! {
    enum ListChange {
        Insert { index: u32, conversation: Conversation },
        Update { index: u32, conversation: Conversation },
        Remove { index: u32 },
    }
}

frozen! {
    #[derive(Serialize, Deserialize)]
    #[serde(default)]
    struct Item {
        sender: String,
        is_bot: bool,
        id: i64,
        mid: Option<i64>,
        state: ItemState,
        timestamp: i64,
        text: Option<String>,
        reply_to: Option<i64>,
        mentions: Vec<String>,
        attachment: Option<Attachment>,
        call: Option<CallRecord>,
        edited_at: Option<i64>,
        reactions: Vec<Reaction>,
        protection: Protection,
        is_forwarded: bool,
        is_incomplete: bool,
        edit_of: Option<i64>,
        join_request: Option<String>,
    }
}

frozen! {
    struct TimelineDetails {
        typing: Vec<String>,
        receipts: Vec<Receipt>,
        has_older: bool,
        is_synced: bool,
    }
}

frozen! {
    struct TimelineSnapshot {
        items: Vec<Item> = freeze_all,
        details: TimelineDetails = Into::into,
    }
}

frozen! {
    enum TimelineChange {
        Insert { index: u32, item: Item },
        Update { index: u32, item: Item },
        Remove { index: u32 },
        Details { details: TimelineDetails },
    }
}

frozen! {
    struct Outgoing {
        text: String,
        reply_to: Option<i64>,
        mentions: Vec<String>,
        file: Option<OutgoingFile>,
    }
}

frozen! {
    #[derive(Serialize, Deserialize)]
    #[serde(default)]
    struct Profile {
        account: String,
        name: String,
        is_bot: bool,
    }
}

fn freeze_all<T, U: From<T>>(complete: Vec<T>) -> Vec<U> {
    complete.into_iter().map(U::from).collect()
}

impl From<Item> for complete::Item {
    fn from(item: Item) -> Self {
        Self {
            sender: item.sender,
            is_bot: item.is_bot,
            id: item.id,
            mid: item.mid,
            state: item.state,
            timestamp: item.timestamp,
            text: item.text,
            reply_to: item.reply_to,
            mentions: item.mentions,
            attachment: item.attachment,
            call: item.call,
            edited_at: item.edited_at,
            reactions: item.reactions,
            protection: item.protection,
            is_forwarded: item.is_forwarded,
            is_incomplete: item.is_incomplete,
            edit_of: item.edit_of,
            join_request: item.join_request,
            ..Self::default()
        }
    }
}

impl Outgoing {
    /// Returns a message that has only a text.
    #[must_use]
    pub fn text(text: impl Into<String>) -> Self {
        complete::Outgoing::text(text).into()
    }
}

/// See [`peek_with`](crate::peek_with).
pub async fn peek(config: Config, timeout_millis: u32) -> Result<Vec<Conversation>> {
    crate::peek_with(config, Options::default(), timeout_millis)
        .await
        .map(freeze_all)
}

impl Messenger {
    /// See [`Self::next_event_complete`].
    pub async fn next_event(&self) -> Result<Event> {
        self.next_event_complete().await.map(Into::into)
    }

    /// See [`Self::profiles_complete`].
    pub async fn profiles(&self, accounts: Vec<String>) -> Result<Vec<Profile>> {
        self.profiles_complete(accounts).await.map(freeze_all)
    }

    /// [`Self::logout_complete`] within 5 s. Prefer that, because it reports whether the device was removed.
    pub async fn logout(&self, discard_unsent: bool) -> Result<()> {
        self.logout_complete(discard_unsent, LOGOUT_MILLIS)
            .await
            .map(drop)
    }
}

impl ConversationList {
    /// See [`Self::snapshot_complete`].
    pub async fn snapshot(&self) -> Result<Vec<Conversation>> {
        self.snapshot_complete().await.map(freeze_all)
    }

    /// See [`Self::next_complete`].
    pub async fn next(&self) -> Result<Vec<ListChange>> {
        self.next_complete().await.map(freeze_all)
    }
}

impl Timeline {
    /// See [`Self::snapshot_complete`].
    pub async fn snapshot(&self) -> Result<TimelineSnapshot> {
        self.snapshot_complete().await.map(Into::into)
    }

    /// See [`Self::next_complete`].
    pub async fn next(&self) -> Result<Vec<TimelineChange>> {
        self.next_complete().await.map(freeze_all)
    }

    /// See [`Self::send_complete`].
    pub async fn send(&self, message: Outgoing) -> Result<i64> {
        let message = complete::Outgoing {
            reply_to: message.reply_to,
            mentions: message.mentions,
            file: message.file,
            ..complete::Outgoing::text(message.text)
        };
        self.send_complete(message).await
    }
}
