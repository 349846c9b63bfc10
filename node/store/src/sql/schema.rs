//! The tables of a partition database, described once.
//!
//! The hot path's inserts and the copies of a repartition are generated from these descriptions, so that a column cannot be
//! forgotten by one of them, and a test compares them with what the migrations make ([`crate::migration`] says how a
//! change is made). Rules that hold for every [`Table`] here:
//!
//! * it begins with the slot, so that a range of slots is contiguous;
//! * keys are fixed-length binary and compared bytewise by every engine;
//! * it ends with a version that grows; a lower one never overwrites a higher.

#[cfg(test)]
use crate::dsn::Engine;
use crate::statement::KeyColumn;

/// Bytes of every keyed id (see [`crate::keys`]).
pub(crate) const KEY_BYTES: usize = 16;

/// What a column holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// 32-bit integer.
    Int,
    /// 16-bit integer.
    Small,
    /// 64-bit integer.
    Big,
    /// [`KEY_BYTES`] bytes.
    Key,
    /// [`KEY_BYTES`] bytes or nothing.
    KeyOptional,
    /// Sealed bytes.
    Sealed,
    /// The key of a row of any table behind its slot, at most 64 bytes: a member row has 16 + 16 + 2.
    RowKey,
}

impl Kind {
    /// The type of the column, with its `NOT NULL`.
    #[cfg(test)]
    pub(crate) fn sql(self, engine: Engine) -> &'static str {
        match (self, engine) {
            (Self::Int, Engine::Postgres) => "INTEGER NOT NULL",
            (Self::Int, _) => "INT NOT NULL",
            (Self::Small, _) => "SMALLINT NOT NULL",
            (Self::Big, _) => "BIGINT NOT NULL",
            (Self::Key, Engine::Sqlite) => "BLOB NOT NULL",
            (Self::Key, Engine::Postgres) => "BYTEA NOT NULL",
            (Self::Key, Engine::MySql) => "BINARY(16) NOT NULL",
            (Self::KeyOptional, Engine::Sqlite) => "BLOB",
            (Self::KeyOptional, Engine::Postgres) => "BYTEA",
            (Self::KeyOptional, Engine::MySql) => "BINARY(16)",
            (Self::Sealed | Self::RowKey, Engine::Sqlite) => "BLOB NOT NULL",
            (Self::Sealed | Self::RowKey, Engine::Postgres) => "BYTEA NOT NULL",
            (Self::RowKey, Engine::MySql) => "VARBINARY(64) NOT NULL",
            (Self::Sealed, Engine::MySql) => "MEDIUMBLOB NOT NULL",
        }
    }
}

/// One column.
#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
}

impl Column {
    /// The column in key rows.
    pub(crate) fn as_key_column(&self) -> KeyColumn {
        match self.kind {
            Kind::Int | Kind::Small | Kind::Big => KeyColumn::Number(self.name),
            Kind::Key | Kind::KeyOptional | Kind::Sealed | Kind::RowKey => KeyColumn::Bytes(self.name),
        }
    }
}

/// A table whose rows belong to a slot and move with it.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) name: &'static str,
    /// Stands for the table in the change table and in checkpoints. Never reused.
    pub(crate) code: i16,
    pub(crate) columns: &'static [Column],
    /// The primary key are the first so many columns, the slot among them.
    pub(crate) key_columns: usize,
    /// How SQLite keeps the rows.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "what the migrations are compared with")
    )]
    pub(crate) layout: Layout,
    /// A second net under what the transactions make sure of.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "what the migrations are compared with")
    )]
    pub(crate) unique: &'static [UniqueIndex],
}

/// How SQLite keeps the rows of a table; the other engines have a way of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// In the order of their keys, in the tree of the primary key itself: one tree fewer, and neighbours lie together.
    ByKey,
    /// As they were written, the primary key beside them. A tree with large rows inside has few in each of its inner pages, so
    /// that rows which come into the middle of it move pages at every level; here they go to the end, and only keys move.
    AsWritten,
}

/// A unique index beside the primary key.
#[derive(Debug)]
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "what the migrations are compared with")
)]
pub(crate) struct UniqueIndex {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [&'static str],
    /// Which rows it is over, at engines that can leave some out.
    pub(crate) over: Over,
}

/// Which rows an index is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Over {
    /// All.
    All,
    /// Those for which this is true.
    Where(&'static str),
    /// Created as a partial index only on SQLite. On PostgreSQL, an online migration replaces it with a partial one.
    AtSqliteWhere(&'static str),
}

const fn column(name: &'static str, kind: Kind) -> Column {
    Column { name, kind }
}

/// Accounts: what is needed to log in, and the profile, both sealed. A credential of no bytes at all is that of an account
/// that was deleted: the row stays, so that nobody else gets its id and with it what others have said to it.
pub(crate) static ACCOUNT: Table = Table {
    name: "tim_account",
    code: 1,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("credential", Kind::Sealed),
        column("profile", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Login tokens, found by their value alone: one generation of clients presents nothing else. `used` turns from 0 to 1
/// once; rows go when they have expired.
pub(crate) static TOKEN: Table = Table {
    name: "tim_token",
    code: 2,
    columns: &[
        column("slot", Kind::Int),
        column("token", Kind::Key),
        column("expires_ms", Kind::Big),
        column("used", Kind::Small),
        column("owner", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// The list of conversations of an account: a superset, see the architecture. `listed` 0 is a deletion, 2 a class of devices that
/// has logged in, with a key of its own in place of a conversation's, and 3 the account's named devices.
pub(crate) static ACCOUNT_CONVERSATION: Table = Table {
    name: "tim_account_conversation",
    code: 3,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("conversation", Kind::Key),
        column("listed", Kind::Small),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// Conversations: head, timestamp of the newest entry, relations of the two accounts, or that it is a room. Who they are
/// is nowhere here.
pub(crate) static CONVERSATION: Table = Table {
    name: "tim_conversation",
    code: 4,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("head", Kind::Big),
        column("last_timestamp_ns", Kind::Big),
        column("relations", Kind::Small),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Member rows: the delivered cursor of one device class of an account.
pub(crate) static MEMBER: Table = Table {
    name: "tim_member",
    code: 5,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("account", Kind::Key),
        column("class", Kind::Small),
        column("position", Kind::Big),
        column("version", Kind::Big),
    ],
    key_columns: 4,
    layout: Layout::ByKey,
    unique: &[],
};

/// Entries of conversations. `client_key` is there when the client gave an id.
pub(crate) static MESSAGE: Table = Table {
    name: "tim_message",
    code: 6,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("lane", Kind::Small),
        column("seq", Kind::Big),
        column("message", Kind::Key),
        column("client_key", Kind::KeyOptional),
        column("kind", Kind::Small),
        column("timestamp_ns", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 4,
    layout: Layout::AsWritten,
    // Without the slot, which follows from the conversation. With it, PostgreSQL takes either these or the primary key
    // for a search by message, as it believes that a slot and a conversation together have about one row, and the
    // primary key leads through all messages of the conversation. One of the two recognises a message: who gave an id says the
    // same again with the same id.
    unique: &[
        UniqueIndex {
            name: "tim_message_key",
            columns: &["conversation", "message"],
            over: Over::AtSqliteWhere("client_key IS NULL"),
        },
        UniqueIndex {
            name: "tim_message_client",
            columns: &["conversation", "client_key"],
            over: Over::Where("client_key IS NOT NULL"),
        },
    ],
};

/// Blocked accounts: until when each may not log in. A time that is over is no block; such rows go some time.
pub(crate) static ACCOUNT_BLOCK: Table = Table {
    name: "tim_account_block",
    code: 20,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("until_ms", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Accounts that are being deleted: the task, until it is done. What it says is sealed.
pub(crate) static ACCOUNT_DELETION: Table = Table {
    name: "tim_account_deletion",
    code: 21,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("begun_ms", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Up to which place the entries of a conversation have gone because they were too old; no row: none has.
pub(crate) static TRIMMED: Table = Table {
    name: "tim_trimmed",
    code: 22,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("up_to", Kind::Big),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// What `relations` says of a conversation that is a room; of one of two accounts it is one byte.
pub(crate) const ROOM_RELATIONS: i16 = 0x100;

/// Rooms, beside their conversations: everything about them but who is in it.
pub(crate) static ROOM: Table = Table {
    name: "tim_room",
    code: 30,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Accounts that have, or had, something to do with a room. `standing` says what (see
/// [`tim_core::conversation::Standing`]); who it is and what it sees of the room is sealed.
pub(crate) static ROOM_MEMBER: Table = Table {
    name: "tim_room_member",
    code: 31,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("account", Kind::Key),
        column("standing", Kind::Small),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// Events that somebody outside is owed. `sent` turns from 0 to 1 where a range is being copied; elsewhere the row goes.
pub(crate) static OUTBOX: Table = Table {
    name: "tim_outbox",
    code: 40,
    columns: &[
        column("slot", Kind::Int),
        column("event", Kind::Key),
        column("target", Kind::Small),
        column("sent", Kind::Small),
        column("made_ns", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    // The order in which they are handed over; unique because an event's id is.
    unique: &[UniqueIndex {
        name: "tim_outbox_order",
        columns: &["target", "sent", "made_ns", "event"],
        over: Over::All,
    }],
};

/// Set in `relations` once a conversation has a row in [`REPLICA`].
pub(crate) const REPLICATED: i16 = 0x200;

/// The events of replicated conversations, one per entry. `content` is the entry that holds the event's content. `listed` is 1
/// if history shows that entry under this event's `mid`.
pub(crate) static EVENT: Table = Table {
    name: "tim_event",
    code: 50,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("seq", Kind::Big),
        column("mid", Kind::Big),
        column("event", Kind::Key),
        column("content", Kind::Big),
        column("listed", Kind::Small),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    // Without the slot, like the indexes of `MESSAGE`. With `listed`, so that history skips notices within the index.
    unique: &[UniqueIndex {
        name: "tim_event_order",
        columns: &["conversation", "mid", "event", "listed"],
        over: Over::All,
    }],
};

/// The heads, registers and floor of each replicated conversation, encrypted together with its ID.
pub(crate) static REPLICA: Table = Table {
    name: "tim_replica",
    code: 51,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// The changes that a peer data centre has not acknowledged. While a range is being copied, a
/// cleared row gets `kind` 0 instead of being deleted.
pub(crate) static OWED: Table = Table {
    name: "tim_owed",
    code: 52,
    columns: &[
        column("slot", Kind::Int),
        column("subject", Kind::Key),
        column("peer", Kind::Key),
        column("kind", Kind::Small),
        column("first_seq", Kind::Big),
        column("last_seq", Kind::Big),
        column("since_ns", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[UniqueIndex {
        name: "tim_owed_order",
        columns: &["peer", "kind", "since_ns", "subject"],
        over: Over::All,
    }],
};

/// The edits of a message and the reactions to it, by the `seq` of the entry that holds the message.
pub(crate) static ANNOTATION: Table = Table {
    name: "tim_annotation",
    code: 60,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("seq", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// An account's read position and preferences in a conversation. `pinned` repeats that flag, so that a list can be sorted
/// without decrypting.
pub(crate) static MEMBER_STATE: Table = Table {
    name: "tim_member_state",
    code: 61,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("account", Kind::Key),
        column("pinned", Kind::Small),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// Uploaded files, in the uploader's slot. The rows are local to their data centre.
pub(crate) static ATTACHMENT: Table = Table {
    name: "tim_attachment",
    code: 62,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("attachment", Kind::Key),
        column("size", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// The key material of encrypted conversations: one row per session and recipient, one per session for its header, and one for
/// a room's member list. `seq` and `timestamp_ns` are those of the entry that brought the row.
pub(crate) static GRANT: Table = Table {
    name: "tim_grant",
    code: 70,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("session", Kind::Key),
        column("account", Kind::Key),
        column("seq", Kind::Big),
        column("timestamp_ns", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 4,
    layout: Layout::ByKey,
    // Without the slot, like the indexes of `MESSAGE`.
    unique: &[UniqueIndex {
        name: "tim_grant_entry",
        columns: &["conversation", "seq", "session", "account"],
        over: Over::All,
    }],
};

/// Set in `relations` once a conversation has a row in [`KEY_EPOCH`].
pub(crate) const ENCRYPTED: i16 = 0x400;

/// The key epoch of each end-to-end encrypted conversation. It changes under the conversation's lock, and takes its version.
pub(crate) static KEY_EPOCH: Table = Table {
    name: "tim_key_epoch",
    code: 69,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("key_epoch", Kind::Big),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// Accounts' end-to-end encryption keys. `sealed` holds the account's ID and the keys' version. `pending` is 1 until the account's
/// encrypted conversations have a new key epoch.
pub(crate) static ACCOUNT_KEYS: Table = Table {
    name: "tim_account_keys",
    code: 71,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("pending", Kind::Small),
        column("sealed", Kind::Sealed),
        column("record", Kind::Sealed),
        column("vault", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::AsWritten,
    unique: &[UniqueIndex {
        name: "tim_account_keys_pending",
        columns: &["pending", "slot", "account"],
        over: Over::Where("pending = 1"),
    }],
};

/// Push registrations, local to their data centre. `queue` is the provider's code while a wake waits until `due_ms`. Otherwise it
/// is 0, and `due_ms` is when the row expires.
pub(crate) static PUSH: Table = Table {
    name: "tim_push",
    code: 72,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("device", Kind::Key),
        column("queue", Kind::Small),
        column("due_ms", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[UniqueIndex {
        name: "tim_push_due",
        columns: &["queue", "due_ms", "device"],
        over: Over::All,
    }],
};

/// The newest host record of each address, and local accounts' claims to addresses. `hosted` is 1 for an address that a local
/// account owns.
pub(crate) static HOST: Table = Table {
    name: "tim_host",
    code: 82,
    columns: &[
        column("slot", Kind::Int),
        column("account", Kind::Key),
        column("hosted", Kind::Small),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[UniqueIndex {
        name: "tim_host_hosted",
        columns: &["hosted", "account", "slot"],
        over: Over::Where("hosted = 1"),
    }],
};

/// The other clusters of the network, and one row with the directory's peers.
pub(crate) static PEER: Table = Table {
    name: "tim_peer",
    code: 83,
    columns: &[
        column("slot", Kind::Int),
        column("peer", Kind::Key),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// The queue of work for hosted addresses. `subject` is an address or a conversation. While a range is being copied, a finished
/// task gets `kind` 0 instead of being deleted.
pub(crate) static HOSTING_TASK: Table = Table {
    name: "tim_hosting_task",
    code: 85,
    columns: &[
        column("slot", Kind::Int),
        column("subject", Kind::Key),
        column("task", Kind::Key),
        column("kind", Kind::Small),
        column("due_ms", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[UniqueIndex {
        name: "tim_hosting_task_due",
        columns: &["due_ms", "task"],
        over: Over::All,
    }],
};

/// Set in `relations` once a conversation has a row in [`SIGNED_EVENT`].
pub(crate) const SIGNED: i16 = 0x800;

/// The events of conversations between addresses, as they are relayed. `message` is shared by the events that are erased together.
/// `erased` is 1 once `body` holds a proof of erasure, or the content has expired.
pub(crate) static SIGNED_EVENT: Table = Table {
    name: "tim_signed_event",
    code: 80,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("event", Kind::Key),
        column("message", Kind::Key),
        column("erased", Kind::Small),
        column("header", Kind::Sealed),
        column("body", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::AsWritten,
    // Without the slot, like the indexes of `MESSAGE`. It begins with `message`, so that no search by event can use it.
    unique: &[UniqueIndex {
        name: "tim_signed_event_message",
        columns: &["message", "conversation", "erased", "event"],
        over: Over::All,
    }],
};

/// The last host record of each sender in a conversation's log. It decides which clusters may sign for the sender there.
pub(crate) static LOGGED_RECORD: Table = Table {
    name: "tim_logged_record",
    code: 81,
    columns: &[
        column("slot", Kind::Int),
        column("conversation", Kind::Key),
        column("account", Kind::Key),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// Mailboxes: their write keys, and the extent of their logs.
pub(crate) static MAILBOX: Table = Table {
    name: "tim_mailbox",
    code: 90,
    columns: &[
        column("slot", Kind::Int),
        column("mailbox", Kind::Key),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[],
};

/// The entries of mailboxes, numbered per data centre of `origin`.
pub(crate) static MAILBOX_ENTRY: Table = Table {
    name: "tim_mailbox_entry",
    code: 91,
    columns: &[
        column("slot", Kind::Int),
        column("mailbox", Kind::Key),
        column("origin", Kind::Small),
        column("seq", Kind::Big),
        column("size", Kind::Int),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 4,
    layout: Layout::AsWritten,
    unique: &[],
};

/// The space that other clusters' data takes in a conversation or for an address. `sealed` holds the payer.
pub(crate) static REMOTE_USAGE: Table = Table {
    name: "tim_remote_usage",
    code: 92,
    columns: &[
        column("slot", Kind::Int),
        column("subject", Kind::Key),
        column("item", Kind::Key),
        column("bytes", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// The change table: what was written in a part of a range that is being copied. A set of keys, not a log.
pub(crate) static CHANGE: Table = Table {
    name: "tim_change",
    code: 7,
    columns: &[
        column("slot", Kind::Int),
        column("table_code", Kind::Small),
        column("row_key", Kind::RowKey),
        column("version", Kind::Big),
    ],
    key_columns: 3,
    layout: Layout::ByKey,
    unique: &[],
};

/// Every table that moves with its slots, in the order in which a repartition copies them.
pub(crate) static MOVING: [&Table; 30] = [
    &ACCOUNT,
    &TOKEN,
    &ACCOUNT_CONVERSATION,
    &CONVERSATION,
    &MEMBER,
    &MESSAGE,
    &ACCOUNT_BLOCK,
    &ACCOUNT_DELETION,
    &TRIMMED,
    &ROOM,
    &ROOM_MEMBER,
    &OUTBOX,
    &EVENT,
    &REPLICA,
    &OWED,
    &ANNOTATION,
    &MEMBER_STATE,
    &ATTACHMENT,
    &GRANT,
    &KEY_EPOCH,
    &ACCOUNT_KEYS,
    &PUSH,
    &SIGNED_EVENT,
    &LOGGED_RECORD,
    &HOST,
    &PEER,
    &HOSTING_TASK,
    &MAILBOX,
    &MAILBOX_ENTRY,
    &REMOTE_USAGE,
];

/// The only lane: entries from other data centres are appended to the same log.
pub(crate) const LANE: i16 = 0;

impl Table {
    /// The table under a code; `None` for one this version does not know.
    pub(crate) fn of_code(code: i16) -> Option<&'static Table> {
        MOVING.into_iter().find(|table| table.code == code)
    }

    /// Whether no row of it holds anything large.
    pub(crate) fn is_small(&self) -> bool {
        self.columns.iter().all(|column| column.kind != Kind::Sealed)
    }

    /// The columns of the primary key.
    pub(crate) fn key(&self) -> &'static [Column] {
        &self.columns[..self.key_columns]
    }

    /// All columns, as a list in SQL.
    pub(crate) fn column_list(&self) -> String {
        names(self.columns).join(", ")
    }

    /// `CREATE TABLE`, re-runnable: what a migration that brings the table says.
    #[cfg(test)]
    pub(crate) fn create(&self, engine: Engine) -> String {
        let columns: Vec<String> = self
            .columns
            .iter()
            .map(|column| format!("{} {}", column.name, column.kind.sql(engine)))
            .collect();
        let key = names(self.key()).join(", ");
        let suffix = match (engine, self.layout) {
            (Engine::Sqlite, Layout::ByKey) => " WITHOUT ROWID",
            (Engine::Sqlite, Layout::AsWritten) | (Engine::Postgres, _) => "",
            (Engine::MySql, _) => " ENGINE=InnoDB",
        };
        // MySQL knows no IF NOT EXISTS for an index, so there the indexes are made with the table.
        let indexes: String = match engine {
            Engine::MySql => self
                .unique
                .iter()
                .map(|index| format!(", UNIQUE KEY {} ({})", index.name, index.columns.join(", ")))
                .collect(),
            Engine::Sqlite | Engine::Postgres => String::new(),
        };
        format!(
            "CREATE TABLE IF NOT EXISTS {} ({}, PRIMARY KEY ({key}){indexes}){suffix}",
            self.name,
            columns.join(", "),
        )
    }

    /// `CREATE UNIQUE INDEX`, re-runnable, for the engines that make them apart from the table.
    #[cfg(test)]
    pub(crate) fn create_indexes(&self, engine: Engine) -> Vec<String> {
        if engine == Engine::MySql {
            return Vec::new();
        }
        let create = |index: &UniqueIndex| {
            let only = match (index.over, engine) {
                (Over::Where(condition), _) | (Over::AtSqliteWhere(condition), Engine::Sqlite) => {
                    format!(" WHERE {condition}")
                }
                (Over::All | Over::AtSqliteWhere(_), _) => String::new(),
            };
            format!(
                "CREATE UNIQUE INDEX IF NOT EXISTS {} ON {} ({}){only}",
                index.name,
                self.name,
                index.columns.join(", ")
            )
        };
        self.unique.iter().map(create).collect()
    }
}

fn names(columns: &[Column]) -> Vec<&'static str> {
    columns.iter().map(|column| column.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashSet;

    #[test]
    fn every_table_keeps_the_rules() {
        let mut codes = HashSet::new();
        for table in MOVING {
            assert_eq!(table.columns[0].name, "slot", "{}", table.name);
            assert_eq!(table.columns.last().unwrap().name, "version", "{}", table.name);
            assert!(
                codes.insert(table.code),
                "{} has a code that is taken",
                table.name
            );
            assert!(
                table
                    .key()
                    .iter()
                    .all(|column| column.kind != Kind::Sealed && column.kind != Kind::KeyOptional),
                "{}",
                table.name
            );
            assert!(std::ptr::eq(Table::of_code(table.code).unwrap(), table));
        }
    }
}
