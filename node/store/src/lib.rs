//! Partition databases: schema, fences, encrypted rows and the steps of a repartition.
//!
//! A [`Store`] holds the cluster's databases by name. Every operation on a slot carries the epoch that the
//! caller expects its range to have. The range's fence, a row in the database, refuses the operation if the
//! epoch differs. [`Database`] describes the errors that all operations share.
//!
//! A feature is a module of functions, which take the store, a database or a transaction first:
//!
//! ```text
//! store.configure(..)                       names and DSNs
//! migration::prepare(&database)             connect, migrate, bind to the cluster; retry until it succeeds
//! migration::create_fences(&database, ..)   once, when the cluster is founded
//! append::commit(&database, ..)             the group commit of a home
//! history::page(&database, ..)              a read
//! repartition::run_step(&store, ..)         the steps of a repartition
//! ```
//!
//! The modules form five layers. From the bottom, they are `sql`, `system`, `tables`, `operations` and
//! `maintenance`; see `docs/design/storage.md`. Other crates name a module without its layer.

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

mod maintenance;
mod operations;
mod sql;
mod system;
mod tables;

pub use maintenance::{
    backup, expired_rows, expiry, import, packing, probe, repair, repartition, retention, rewind, rotation,
    sample, withdrawals,
};
pub use operations::{
    account, append, backlog, erase, gap, heads, history, inbox, load, replication, sent, skip,
};
#[cfg(feature = "explain")]
pub use sql::explain;
pub use sql::{connection, dsn, error, fence, keys, seal, store};
pub use system::{
    figures, foreign, identity, job, journal, level, migration, old_snapshot, poll, reference, statistics,
    table_checks, throttle,
};
pub use tables::{
    account_index, account_row, annotation, attachment, block, budget, cursor, deletion, device,
    expiring_record, grant, host, hosting_task, ids, live, mailbox, member_state, mention, message, outbox,
    owed, peer, push, remote_usage, report, room, roster, search_filter, segment, token,
};

pub use maintenance::probe::RareRows;
pub use maintenance::repartition::step_result;
pub use maintenance::retention::{Keep, Retention, TrimmedPage};
pub use maintenance::rewind::{Ancestry, ChangedConversation, ScanPosition, ScannedPage};
pub use operations::account::{
    AccountDigest, AccountRow, Created, DeviceChange, Merged, ProfileUpdate, PutKeys, ScannedAccount,
};
pub use operations::append::{AppendTime, batch_result};
pub use operations::erase::{DeletedId, Detached};
pub use operations::gap::AroundGap;
pub use operations::history::{
    AnnotatedPage, HistoryQuery, HistoryReader, MentionPage, MentionQuery, PageShape,
};
pub use operations::inbox::{InboxDetails, InboxKey, InboxList, InboxQuery};
pub use operations::load::{EntriesAfter, Position, PositionQuery};
pub use sql::admit::Admitted;
pub use sql::announce::{Announce, MessageChanges};
pub use sql::connection::Limits;
pub use sql::dsn::{Dsn, Engine};
pub use sql::entry::MAX_BODY_BYTES;
pub use sql::error::{Changed, DriverError, Retry, StoreError};
pub use sql::fence::{Access, Fence, FenceState, Moving, Removal};
pub use sql::keys::StorageKeys;
pub use sql::meter::RowMeter;
#[cfg(feature = "planted-bugs")]
pub use sql::planted::PlantedBug;
pub use sql::queue::{Permit, Priority, Scoped};
pub use sql::store::{Database, Store, StoreConfig};
pub use sql::usage::{ConnectionObserver, ConnectionUse, PoolSize};
pub use system::foreign::{Foreign, ForeignError, ForeignValue, Reads, StatementError};
pub use system::journal::JournalTrimmer;
pub use system::migration::{Bootstrap, BootstrapReplica, BootstrapReplicas, Content};
pub use system::poll::PollPosition;
pub use system::reference::schema_reference;
pub use system::throttle::Throttle;
pub use tables::account_row::{ADDRESS_CREDENTIAL, Account, AccountPosition, BOT_CREDENTIAL, SecurityStamp};
pub use tables::annotation::Annotated;
pub use tables::block::{Block, BlockCursor, BlockQuery};
pub use tables::budget::{CountPosition, Pool};
pub use tables::cursor::{Advanced, CursorAdvance};
pub use tables::deletion::Deletion;
pub use tables::grant::Grant;
pub use tables::host::{
    Claim, Confirmation, Epochs, Guest, HOSTED_PAGE, Host, HostChange, Hosting, HostingState, Owner,
    QueuingChange, Standby, StandbyState,
};
pub use tables::ids::MemberStateId;
pub use tables::member_state::{MAX_RECEIPTS, MemberStateOutcome, ReceiptPage};
pub use tables::outbox::{Event, EventBody, MAX_EVENTS_READ, MessageChange, Recipient, RoomEvent};
pub use tables::peer::{DIRECTORY_PEERS_ID, Peer};
pub use tables::room::StandingQuery;
pub use tables::roster::{AccountList, ClassEntry, ListEntry, Listed, ListedConversation, Listing};
pub use tables::token::TokenRow;
