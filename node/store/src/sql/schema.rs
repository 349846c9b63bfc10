//! Describes the tables of a partition database.
//!
//! The inserts of the hot path and the copies of a repartition are generated from these descriptions, so neither can
//! miss a column. A test compares them with the result of the migrations; see [`crate::migration`] for how to change
//! the schema. For every [`Table`]:
//!
//! - the first column is the slot, so that a range of slots is contiguous;
//! - keys are fixed-length binary, and every engine compares them bytewise;
//! - the last column is an increasing version, and a lower one never overwrites a higher.

#[cfg(test)]
use crate::dsn::Engine;
use crate::statement::KeyColumn;

/// The length of a keyed ID (see [`crate::keys`]).
pub(crate) const KEY_BYTES: usize = 16;

/// The type of a column.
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
    /// [`KEY_BYTES`] bytes or null.
    KeyOptional,
    /// Encrypted bytes.
    Sealed,
    /// The primary key of any table's row without its slot, at most 64 bytes. That of a member row has 16 + 16 + 2.
    RowKey,
}

impl Kind {
    /// Returns the SQL type, including `NOT NULL`.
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

#[derive(Debug)]
pub(crate) struct Column {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
}

impl Column {
    /// Returns the corresponding column of key rows.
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
    /// Identifies the table in the change table and in checkpoints. Never reused.
    pub(crate) code: i16,
    pub(crate) columns: &'static [Column],
    /// The number of leading columns, including the slot, that form the primary key.
    pub(crate) key_columns: usize,
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "only tests read it, to check the migrations")
    )]
    pub(crate) layout: Layout,
    /// These back up the uniqueness that the transactions already ensure.
    #[cfg_attr(
        not(test),
        expect(dead_code, reason = "only tests read it, to check the migrations")
    )]
    pub(crate) unique: &'static [UniqueIndex],
}

/// How SQLite stores a table's rows. It does not affect the other engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Clustered by primary key (`WITHOUT ROWID`). That saves one tree, and keeps adjacent rows together.
    ByKey,
    /// In insertion order, with a separate primary key index. In a clustered tree, large rows leave few entries per
    /// inner page, so an insert in the middle rebalances every level. Here rows are appended, and only keys move.
    AsWritten,
}

/// A secondary unique index.
#[derive(Debug)]
#[cfg_attr(
    not(test),
    expect(dead_code, reason = "only tests read it, to check the migrations")
)]
pub(crate) struct UniqueIndex {
    pub(crate) name: &'static str,
    pub(crate) columns: &'static [&'static str],
    /// The rows that it covers, on engines with partial indexes.
    pub(crate) over: Over,
}

/// The rows that an index covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Over {
    All,
    /// The rows that satisfy this SQL condition.
    Where(&'static str),
    /// Created as a partial index only on SQLite. On PostgreSQL, an online migration replaces it with a partial one.
    AtSqliteWhere(&'static str),
}

const fn column(name: &'static str, kind: Kind) -> Column {
    Column { name, kind }
}

/// Accounts, with encrypted credential and profile. An empty credential marks a deleted account. Its row stays, so that
/// no new account gets the ID and the messages sent to it.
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

/// Login tokens, found by their value alone, because one generation of clients presents nothing else. `used` changes
/// from 0 to 1 once. Expired rows are swept.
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

/// Each account's list; see [`crate::roster`]. `listed` is 0 for a deletion, 1 for a conversation, 2 for a device
/// class, whose key replaces the conversation's, and 3 for the account's named devices.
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

/// Conversations: the head, the newest entry's timestamp, and the relations of the two accounts or [`ROOM_RELATIONS`].
/// The row does not identify the participants.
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

/// Member rows: the delivery cursor of one device class of an account.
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

/// The entries of conversations. `client_key` is set if the client gave an ID.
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
    // Without the slot, which follows from the conversation. With it, PostgreSQL estimates one row per slot and
    // conversation, and may search for a message through the primary key, which scans the whole conversation. One of
    // the two indexes detects each duplicate, because a client that gave an ID retries with the same ID.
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

/// Account blocks. A block whose time has passed has no effect, and its row is swept eventually.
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

/// The encrypted task of each pending account deletion. With a negative `begun_ms`, it only reserves the ID of a lost account.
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

/// The last position that retention has deleted in each conversation. Without a row, nothing was deleted.
/// Under other keys, it also holds the conversations' erasure markers.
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

/// The value of `relations` for a room. The relations of a direct conversation fit in one byte.
pub(crate) const ROOM_RELATIONS: i16 = 0x100;

/// The state of each room, except for its members.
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

/// The accounts that have, or had, a standing in a room (see [`tim_core::conversation::Standing`]). The account's ID
/// and its visible ranges are encrypted.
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

/// Events that await delivery to an external endpoint. A delivered row is deleted or, in a range that is being copied,
/// gets `sent` 1.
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
    // The delivery order. It is unique because event IDs are.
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

/// Reports of abuse, in the slot of the reporting `account` and local to their data centre. `digest` is a keyed hash of the content.
pub(crate) static REPORT: Table = Table {
    name: "tim_report",
    code: 95,
    columns: &[
        column("slot", Kind::Int),
        column("report", Kind::Key),
        column("account", Kind::Key),
        column("accused", Kind::Key),
        column("tenant", Kind::Key),
        column("digest", Kind::Key),
        column("resolved", Kind::Small),
        column("created_ms", Kind::Big),
        column("expires_ms", Kind::Big),
        column("sealed", Kind::Sealed),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::AsWritten,
    unique: &[
        UniqueIndex {
            name: "tim_report_queue",
            columns: &["resolved", "created_ms", "report"],
            over: Over::All,
        },
        UniqueIndex {
            name: "tim_report_tenant",
            columns: &["tenant", "resolved", "created_ms", "report"],
            over: Over::All,
        },
        UniqueIndex {
            name: "tim_report_accused",
            columns: &["accused", "report"],
            over: Over::All,
        },
    ],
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

/// The space that other clusters' data takes in a conversation or for an address. `sealed` holds the payer. The table also
/// holds the counters of local accounts' storage budgets.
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

/// The index of accounts and rooms; see [`crate::directory`]. `tenant` is a keyed hash of the kind and the domain. `pending` is 1
/// until a room has its founder's tenant, or until an account's rooms have followed it.
pub(crate) static DIRECTORY: Table = Table {
    name: "tim_directory",
    code: 96,
    columns: &[
        column("slot", Kind::Int),
        column("subject", Kind::Key),
        column("kind", Kind::Small),
        column("tenant", Kind::Key),
        column("pending", Kind::Small),
        column("version", Kind::Big),
    ],
    key_columns: 2,
    layout: Layout::ByKey,
    unique: &[
        UniqueIndex {
            name: "tim_directory_kind",
            columns: &["kind", "slot", "subject"],
            over: Over::All,
        },
        UniqueIndex {
            name: "tim_directory_tenant",
            columns: &["tenant", "slot", "subject"],
            over: Over::All,
        },
        UniqueIndex {
            name: "tim_directory_pending",
            columns: &["pending", "slot", "subject"],
            over: Over::Where("pending > 0"),
        },
    ],
};

/// The change table: the rows that were written in a range while it is being copied. It is a set of keys, not a log.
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

/// The [change journal](tim_core::journal). Unlike the others, its rows have no slot or version, and never leave their database.
pub(crate) static JOURNAL: Table = Table {
    name: "tim_journal",
    code: 8,
    columns: &[
        column("id", Kind::Big),
        column("tag", Kind::Big),
        column("step", Kind::Big),
        column("sealed", Kind::Sealed),
    ],
    key_columns: 1,
    layout: Layout::AsWritten,
    unique: &[],
};

/// Every table that moves with its slots, in the order in which a repartition copies them.
pub(crate) static MOVING: [&Table; 32] = [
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
    &REPORT,
    &DIRECTORY,
];

/// The only lane: entries from other data centres are appended to the same log.
pub(crate) const LANE: i16 = 0;

impl Table {
    /// Returns the table with a code, or `None` if this version lacks it.
    pub(crate) fn of_code(code: i16) -> Option<&'static Table> {
        MOVING.into_iter().find(|table| table.code == code)
    }

    /// Returns whether all rows are small, because no column is encrypted.
    pub(crate) fn is_small(&self) -> bool {
        self.columns.iter().all(|column| column.kind != Kind::Sealed)
    }

    /// Returns the columns of the primary key.
    pub(crate) fn key(&self) -> &'static [Column] {
        &self.columns[..self.key_columns]
    }

    /// Returns all columns as an SQL list.
    pub(crate) fn column_list(&self) -> String {
        names(self.columns).join(", ")
    }

    /// Returns the idempotent `CREATE TABLE` statement that a migration would use.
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
        // MySQL has no `IF NOT EXISTS` for indexes, so they are created with the table.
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

    /// Returns the idempotent `CREATE UNIQUE INDEX` statements, for engines that create indexes separately.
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
    fn every_table_follows_the_schema_rules() {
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
