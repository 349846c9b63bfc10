//! The tables whose rows belong to a slot. `Report, report, REPORT` declares three items:
//!
//! - `Report`, the model: a struct with the fields of `key` and `columns`, and a last field `version: i64`;
//! - `report`, a module with sea-orm's `Entity` and `Column`, from which statements are built;
//! - `REPORT`, the [`Table`], for handwritten SQL and for code that works on any table.
//!
//! Only a [`Transaction`](crate::sql::transaction::Transaction) runs statements. It is no sea-orm connection,
//! so `ActiveModel::save`, which would neither raise the version nor record the change, cannot be called with
//! it.
//!
//! The doc comments are published in `docs/reference/schema.md`.

use tim_core::journal::Kind;

use crate::sql::column::{Field, KeyedId, RowSlot};
use crate::sql::invalidations::Invalidates::{Always, Nothing, OnInsert, UncachedUserData};
use crate::sql::model::{Cells, Model, entities};
use crate::sql::schema::Over::{All, AtSqliteWhere, Where};
use crate::sql::schema::{Layout, Table, UniqueIndex};
use crate::sql::statement::Row;

entities! {
    /// Accounts, with encrypted credential and profile. An empty credential marks a deleted account. Its row
    /// stays, so that no new account gets the ID and the messages sent to it.
    Account, account, ACCOUNT = "tim_account" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { credential: Sealed, profile: Sealed },
        code: 1, layout: ByKey, invalidates: Always(&[Kind::Account]),
    }

    /// Login tokens, found by their value alone, because one generation of clients presents nothing else.
    /// `used` changes from 0 to 1 once. Expired rows are swept.
    Token, token, TOKEN = "tim_token" {
        key: { slot: RowSlot, token: KeyedId },
        columns: { expires_ms: i64, used: Flag, owner: Sealed },
        code: 2, layout: ByKey, invalidates: Nothing,
    }

    /// Each account's list. `listed` is 0 for a deletion, 1 for a conversation, 2 for a device
    /// class, whose key replaces the conversation's, and 3 for the account's named devices.
    AccountConversation, account_conversation, ACCOUNT_CONVERSATION = "tim_account_conversation" {
        key: { slot: RowSlot, account: KeyedId, conversation: KeyedId },
        columns: { listed: i16, sealed: Sealed },
        code: 3, layout: ByKey, invalidates: Always(&[Kind::Membership]),
    }

    /// Conversations: the head, the newest entry's timestamp, and the relations of the two accounts or 256
    /// for a room. The row does not identify the participants.
    Conversation, conversation, CONVERSATION = "tim_conversation" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { head: i64, last_timestamp_ns: i64, relations: i16 },
        code: 4, layout: ByKey, invalidates: Always(&[Kind::Activity, Kind::Membership]),
    }

    /// Member rows: the delivery cursor of one device class of an account.
    Member, member, MEMBER = "tim_member" {
        key: { slot: RowSlot, conversation: KeyedId, account: KeyedId, class: i16 },
        columns: { position: i64 },
        code: 5, layout: ByKey, invalidates: Nothing,
    }

    /// The entries of conversations that are not packed. `client_key` is set if the client gave an ID.
    Message, message, MESSAGE = "tim_message" {
        key: { slot: RowSlot, conversation: KeyedId, lane: i16, seq: i64 },
        columns: { message: KeyedId, client_key: Option<KeyedId>, kind: i16, timestamp_ns: i64, sealed: Sealed },
        code: 6, layout: AsWritten, invalidates: OnInsert(&[Kind::Entries]),
        // Without the slot, which follows from the conversation. With it, PostgreSQL estimates one row per
        // slot and conversation, and may search for a message through the primary key, which scans the whole
        // conversation. One of the two indexes detects each duplicate, because a client that gave an ID
        // retries with the same ID.
        unique: "tim_message_key"(conversation, message) over AtSqliteWhere("client_key IS NULL"),
        unique: "tim_message_client"(conversation, client_key) over Where("client_key IS NOT NULL"),
    }

    /// Account blocks. A block whose time has passed has no effect, and its row is swept eventually.
    AccountBlock, account_block, ACCOUNT_BLOCK = "tim_account_block" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { until_ms: i64, sealed: Sealed },
        code: 20, layout: ByKey, invalidates: Always(&[Kind::Account]),
    }

    /// The encrypted task of each pending account deletion. With a negative `begun_ms`, it only reserves the
    /// ID of a lost account.
    AccountDeletion, account_deletion, ACCOUNT_DELETION = "tim_account_deletion" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { begun_ms: i64, sealed: Sealed },
        code: 21, layout: ByKey, invalidates: Nothing,
    }

    /// The last position that retention has deleted in each conversation. Without a row, nothing was deleted.
    /// Under other keys, it also holds the conversations' erasure markers.
    Trimmed, trimmed, TRIMMED = "tim_trimmed" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { up_to: i64 },
        code: 22, layout: ByKey, invalidates: Always(&[Kind::Activity]),
    }

    /// The state of each room, except for its members.
    Room, room, ROOM = "tim_room" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { sealed: Sealed },
        code: 30, layout: ByKey, invalidates: Always(&[Kind::Activity, Kind::Membership]),
    }

    /// The accounts that have, or had, a standing in a room. The account's ID
    /// and its visible ranges are encrypted.
    RoomMember, room_member, ROOM_MEMBER = "tim_room_member" {
        key: { slot: RowSlot, conversation: KeyedId, account: KeyedId },
        columns: { standing: i16, sealed: Sealed },
        code: 31, layout: ByKey, invalidates: Always(&[Kind::Activity, Kind::Membership]),
    }

    /// Events that await delivery to an external endpoint. A delivered row is deleted or, where a repartition
    /// prevents that, gets `sent` 1.
    Outbox, outbox, OUTBOX = "tim_outbox" {
        key: { slot: RowSlot, event: KeyedId },
        columns: { target: i16, sent: Flag, made_ns: i64, sealed: Sealed },
        code: 40, layout: ByKey, invalidates: Nothing,
        // The delivery order. It is unique because event IDs are.
        unique: "tim_outbox_order"(target, sent, made_ns, event) over All,
    }

    /// The events of replicated conversations, one per entry. `content` is the entry that holds the event's
    /// content. `listed` is 1 if history shows that entry under this event's `mid`.
    Event, event, EVENT = "tim_event" {
        key: { slot: RowSlot, conversation: KeyedId, seq: i64 },
        columns: { mid: i64, event: KeyedId, content: i64, listed: Flag, sealed: Sealed },
        code: 50, layout: ByKey, invalidates: Nothing,
        // Without the slot, like the indexes of `MESSAGE`. With `listed`, so that history skips notices
        // within the index.
        unique: "tim_event_order"(conversation, mid, event, listed) over All,
    }

    /// The heads, registers and floor of each replicated conversation, encrypted together with its ID.
    Replica, replica, REPLICA = "tim_replica" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { sealed: Sealed },
        code: 51, layout: ByKey, invalidates: Nothing,
    }

    /// The changes that a peer data centre has not acknowledged. Where a repartition prevents its
    /// deletion, a cleared row gets `kind` 0.
    Owed, owed, OWED = "tim_owed" {
        key: { slot: RowSlot, subject: KeyedId, peer: KeyedId },
        columns: { kind: i16, first_seq: i64, last_seq: i64, since_ns: i64, sealed: Sealed },
        code: 52, layout: ByKey, invalidates: Nothing,
        unique: "tim_owed_order"(peer, kind, since_ns, subject) over All,
    }

    /// The edits of a message, its first reactions and the counts of the others, by the `seq` of the entry
    /// that holds the message.
    Annotation, annotation, ANNOTATION = "tim_annotation" {
        key: { slot: RowSlot, conversation: KeyedId, seq: i64 },
        columns: { sealed: Sealed },
        code: 60, layout: ByKey, invalidates: UncachedUserData,
    }

    /// An account's read position and preferences in a conversation. `pinned` repeats that flag, so that a
    /// list can be sorted without decrypting.
    MemberState, member_state, MEMBER_STATE = "tim_member_state" {
        key: { slot: RowSlot, conversation: KeyedId, account: KeyedId },
        columns: { pinned: Flag, sealed: Sealed },
        code: 61, layout: ByKey, invalidates: Always(&[Kind::Activity]),
    }

    /// Uploaded files, in the uploader's slot. The rows are local to their data centre.
    Attachment, attachment, ATTACHMENT = "tim_attachment" {
        key: { slot: RowSlot, account: KeyedId, attachment: KeyedId },
        columns: { size: i64, sealed: Sealed },
        code: 62, layout: ByKey, invalidates: UncachedUserData,
    }

    /// The key material of encrypted conversations: one row per session and recipient, one per session for
    /// its header, and one for a room's member list. `seq` and `timestamp_ns` are those of the entry that
    /// brought the row.
    Grant, grant, GRANT = "tim_grant" {
        key: { slot: RowSlot, conversation: KeyedId, session: KeyedId, account: KeyedId },
        columns: { seq: i64, timestamp_ns: i64, sealed: Sealed },
        code: 70, layout: ByKey, invalidates: UncachedUserData,
        // Without the slot, like the indexes of `MESSAGE`.
        unique: "tim_grant_entry"(conversation, seq, session, account) over All,
    }

    /// The key epoch of each end-to-end encrypted conversation. It changes under the conversation's lock, and
    /// takes its version.
    KeyEpoch, key_epoch, KEY_EPOCH = "tim_key_epoch" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { key_epoch: i64 },
        code: 69, layout: ByKey, invalidates: Nothing,
    }

    /// Accounts' end-to-end encryption keys. `sealed` holds the account's ID and the keys' version. `pending`
    /// is 1 until the account's encrypted conversations have a new key epoch.
    AccountKeys, account_keys, ACCOUNT_KEYS = "tim_account_keys" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { pending: Flag, sealed: Sealed, record: Sealed, vault: Sealed },
        code: 71, layout: AsWritten, invalidates: UncachedUserData,
        unique: "tim_account_keys_pending"(pending, slot, account) over Where("pending = 1"),
    }

    /// Push registrations, local to their data centre. `queue` is the provider's code while a wake waits
    /// until `due_ms`. Otherwise it is 0, and `due_ms` is when the row expires.
    Push, push, PUSH = "tim_push" {
        key: { slot: RowSlot, account: KeyedId, device: KeyedId },
        columns: { queue: i16, due_ms: i64, sealed: Sealed },
        code: 72, layout: ByKey, invalidates: UncachedUserData,
        unique: "tim_push_due"(queue, due_ms, device) over All,
    }

    /// The events of conversations between addresses, as they are relayed. `message` is shared by the events
    /// that are erased together. `erased` is 1 once `body` holds a proof of erasure, or the content has
    /// expired.
    SignedEvent, signed_event, SIGNED_EVENT = "tim_signed_event" {
        key: { slot: RowSlot, conversation: KeyedId, event: KeyedId },
        columns: { message: KeyedId, erased: Flag, header: Sealed, body: Sealed },
        code: 80, layout: AsWritten, invalidates: Nothing,
        // Without the slot, like the indexes of `MESSAGE`. It begins with `message`, so that no search by
        // event can use it.
        unique: "tim_signed_event_message"(message, conversation, erased, event) over All,
    }

    /// The last host record of each sender in a conversation's log. It decides which clusters may sign for
    /// the sender there.
    LoggedRecord, logged_record, LOGGED_RECORD = "tim_logged_record" {
        key: { slot: RowSlot, conversation: KeyedId, account: KeyedId },
        columns: { sealed: Sealed },
        code: 81, layout: ByKey, invalidates: Nothing,
    }

    /// The newest host record of each address, and local accounts' claims to addresses. `hosted` is 1 for an
    /// address that a local account owns.
    Host, host, HOST = "tim_host" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { hosted: Flag, sealed: Sealed },
        code: 82, layout: ByKey, invalidates: Nothing,
        unique: "tim_host_hosted"(hosted, account, slot) over Where("hosted = 1"),
    }

    /// The other clusters of the network, and records about their guests.
    Peer, peer, PEER = "tim_peer" {
        key: { slot: RowSlot, peer: KeyedId },
        columns: { sealed: Sealed },
        code: 83, layout: ByKey, invalidates: Nothing,
    }

    /// The queue of work for hosted addresses. `subject` is an address or a conversation. Where a repartition
    /// prevents its deletion, a finished task gets `kind` 0.
    HostingTask, hosting_task, HOSTING_TASK = "tim_hosting_task" {
        key: { slot: RowSlot, subject: KeyedId, task: KeyedId },
        columns: { kind: i16, due_ms: i64, sealed: Sealed },
        code: 85, layout: ByKey, invalidates: Nothing,
        unique: "tim_hosting_task_due"(due_ms, task) over All,
    }

    /// Mailboxes: their write keys, and the extent of their logs.
    Mailbox, mailbox, MAILBOX = "tim_mailbox" {
        key: { slot: RowSlot, mailbox: KeyedId },
        columns: { sealed: Sealed },
        code: 90, layout: ByKey, invalidates: Always(&[Kind::Mailbox]),
    }

    /// The entries of mailboxes, numbered per data centre of `origin`.
    MailboxEntry, mailbox_entry, MAILBOX_ENTRY = "tim_mailbox_entry" {
        key: { slot: RowSlot, mailbox: KeyedId, origin: i16, seq: i64 },
        columns: { size: i32, sealed: Sealed },
        code: 91, layout: AsWritten, invalidates: Always(&[Kind::Mailbox]),
    }

    /// The space that other clusters' data takes in a conversation or for an address. `sealed` holds the
    /// payer.
    RemoteUsage, remote_usage, REMOTE_USAGE = "tim_remote_usage" {
        key: { slot: RowSlot, subject: KeyedId, item: KeyedId },
        columns: { bytes: i64, sealed: Sealed },
        code: 92, layout: ByKey, invalidates: Nothing,
    }

    /// Reports of abuse, in the slot of the reporting `account` and local to their data centre. `digest` is a
    /// keyed hash of the content.
    Report, report, REPORT = "tim_report" {
        key: { slot: RowSlot, report: KeyedId },
        columns: {
            account: KeyedId,
            accused: KeyedId,
            tenant: KeyedId,
            digest: KeyedId,
            resolved: Flag,
            created_ms: i64,
            expires_ms: i64,
            sealed: Sealed,
        },
        code: 95, layout: AsWritten, invalidates: UncachedUserData,
        unique: "tim_report_queue"(resolved, created_ms, report) over All,
        unique: "tim_report_tenant"(tenant, resolved, created_ms, report) over All,
        unique: "tim_report_accused"(accused, report) over All,
    }

    /// The account index. `tenant` is a keyed hash of the kind and the domain. `pending` is 1
    /// until a room has its founder's tenant, or until an account's rooms have followed it.
    AccountIndex, account_index, ACCOUNT_INDEX = "tim_directory" {
        key: { slot: RowSlot, subject: KeyedId },
        columns: { kind: i16, tenant: KeyedId, pending: Flag },
        code: 96, layout: ByKey, invalidates: Nothing,
        unique: "tim_directory_kind"(kind, slot, subject) over All,
        unique: "tim_directory_tenant"(tenant, slot, subject) over All,
        unique: "tim_directory_pending"(pending, slot, subject) over Where("pending > 0"),
    }

    /// The URL and signing secret of each bot's webhook. They form one `list` in one slot, because every node
    /// reads all of them.
    BotWebhook, bot_webhook, BOT_WEBHOOK = "tim_bot_webhook" {
        key: { slot: RowSlot, list: KeyedId, bot: KeyedId },
        columns: { sealed: Sealed },
        code: 100, layout: ByKey, invalidates: Nothing,
    }

    /// Invitation codes and their uses. The cluster and each tenant have a `list`, whose codes share a slot.
    InvitationCode, invitation_code, INVITATION_CODE = "tim_invitation_code" {
        key: { slot: RowSlot, list: KeyedId, code: KeyedId },
        columns: { sealed: Sealed },
        code: 101, layout: ByKey, invalidates: Nothing,
    }

    /// The accounts that each segment of a conversation's log names, for account deletion. A segment is the
    /// 256 entries up to `last_seq`. An account has another `pseudonym` in each conversation. Under a second
    /// pseudonym, a row says that the single entry `last_seq` mentions the account.
    SegmentAccount, segment_account, SEGMENT_ACCOUNT = "tim_segment_account" {
        key: { slot: RowSlot, conversation: KeyedId, pseudonym: KeyedId, last_seq: i64 },
        columns: {},
        code: 102, layout: ByKey, invalidates: Nothing,
        // For retention. The condition always holds, and keeps a search by pseudonym from using this index.
        unique: "tim_segment_account_order"(conversation, last_seq, pseudonym) over Where("version > 0"),
    }

    /// The position up to which `tim_segment_account` is complete for a conversation. Without a row, it is 0.
    SegmentProgress, segment_progress, SEGMENT_PROGRESS = "tim_segment_progress" {
        key: { slot: RowSlot, conversation: KeyedId },
        columns: { up_to: i64 },
        code: 103, layout: ByKey, invalidates: Nothing,
    }

    /// This data centre's votes on the owners of new account IDs. A row is deleted when its account arrives
    /// or, where a repartition prevents that, emptied.
    NameVote, name_vote, NAME_VOTE = "tim_name_vote" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { sealed: Sealed },
        code: 110, layout: ByKey, invalidates: Nothing,
    }

    /// The name index of the people directory. `term` is a keyed hash of a tenant and of word prefixes in a
    /// display name or topic. The value 1 flags a subject that has changed, and 0 replaces a deletion that a
    /// repartition prevents.
    NameTerm, name_term, NAME_TERM = "tim_name_term" {
        key: { slot: RowSlot, subject: KeyedId, ordinal: i16 },
        columns: { term: i64 },
        code: 120, layout: ByKey, invalidates: Nothing,
        unique: "tim_name_term_order"(term, slot, subject, ordinal) over All,
    }

    /// One row with the progress of the scan that builds the name index. `settings` is a keyed hash of the
    /// settings that it follows.
    NameScan, name_scan, NAME_SCAN = "tim_name_scan" {
        key: { slot: RowSlot, scan: KeyedId },
        columns: { settings: KeyedId, changed_ms: i64, began_ms: i64, next_slot: RowSlot, complete: Flag },
        code: 121, layout: ByKey, invalidates: Nothing,
    }

    /// The accounts that a user of a sign-on provider may be linked to. After their deletion, the row only
    /// records that there was one.
    LinkedIdentity, linked_identity, LINKED_IDENTITY = "tim_linked_identity" {
        key: { slot: RowSlot, subject: KeyedId },
        columns: { sealed: Sealed },
        code: 130, layout: ByKey, invalidates: Nothing,
    }

    /// Blocks of up to 256 old entries of a conversation, compressed and then encrypted. `timestamp_ns` and
    /// `kind` are those of the first entry, `kinds` has a bit for each kind among them, and `bytes` is their
    /// size as rows. `fingerprints` has a short hash of each message key.
    MessageBlock, message_block, MESSAGE_BLOCK = "tim_message_block" {
        key: { slot: RowSlot, conversation: KeyedId, last_seq: i64 },
        columns: {
            first_seq: i64,
            timestamp_ns: i64,
            kinds: i64,
            bytes: i32,
            kind: i16,
            fingerprints: Sealed,
            sealed: Sealed,
        },
        code: 140, layout: AsWritten, invalidates: OnInsert(&[Kind::Entries]),
    }

    /// Small records that are swept once they expire. `kind` is 1 for an account's number of mailbox tokens
    /// on one day, 2 for a creation record, and 3 for an admin request with an `Idempotency-Key`.
    ExpiringRecord, expiring_record, EXPIRING_RECORD = "tim_expiring_record" {
        key: { slot: RowSlot, record: KeyedId, kind: i16 },
        columns: { expires_ms: i64, sealed: Sealed },
        code: 152, layout: ByKey, invalidates: Nothing,
    }

    /// The counter of each account's storage budget, local to its data centre.
    StorageBudget, storage_budget, STORAGE_BUDGET = "tim_storage_budget" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { sealed: Sealed },
        code: 153, layout: ByKey, invalidates: Nothing,
    }

    /// Upper bounds on the size and number of each account's files. `sealed` lists recent uploads that may be
    /// unsent, and `other_pending` is an upper bound on the other unsent ones.
    FileUsage, file_usage, FILE_USAGE = "tim_file_usage" {
        key: { slot: RowSlot, account: KeyedId },
        columns: { bytes: i64, files: i64, other_pending: i64, sealed: Sealed },
        code: 154, layout: ByKey, invalidates: Nothing,
    }

    /// The distinct words in the messages among the 256 entries from `first_seq` on, compressed and then
    /// encrypted. When one of those changes, the row loses its words, and `stale` is 1 until it is rebuilt.
    SearchFilter, search_filter, SEARCH_FILTER = "tim_search_filter" {
        key: { slot: RowSlot, conversation: KeyedId, first_seq: i64 },
        columns: { stale: Flag, sealed: Sealed },
        code: 185, layout: AsWritten, invalidates: Nothing,
        // Without the slot, like the indexes of `MESSAGE`.
        unique: "tim_search_filter_stale"(conversation, stale, first_seq) over Where("stale = 1"),
    }

    /// The reactions that `tim_annotation` only counts, one per message and account. Where a repartition
    /// prevents its deletion, a row is emptied.
    Reaction, reaction, REACTION = "tim_reaction" {
        key: { slot: RowSlot, conversation: KeyedId, seq: i64, pseudonym: KeyedId },
        columns: { sealed: Sealed },
        code: 190, layout: ByKey, invalidates: UncachedUserData,
    }

    /// One row with the addresses of the peers of the federation's directory, saved for its next start.
    RoutingTable, routing_table, ROUTING_TABLE = "tim_routing_table" {
        key: { slot: RowSlot, id: KeyedId },
        columns: { sealed: Sealed },
        code: 155, layout: ByKey, invalidates: Nothing,
    }
}
