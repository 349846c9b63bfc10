//! Partition databases: schema, fences, encrypted rows and the steps of a repartition.
//!
//! A [`Store`] holds the cluster's databases by name. Every operation on a slot carries the epoch that the caller
//! expects its range to have. The range's fence, a row in the database, refuses the operation if the epoch differs.
//! [`Database`] describes the errors that all operations share.
//!
//! ```text
//! store.configure(...)          names and DSNs
//! database.prepare()            connect, migrate, bind to the cluster; retry until it succeeds
//! database.create_fences(...)   once, when the cluster is founded
//! database.append(...)          the group commit of a home
//! database.open_conversations, entries_after, history, positions, advance_cursors, …
//! store.run_step(...)           the steps of a repartition
//! ```

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

pub mod account;
pub mod account_index;
mod annotation;
pub mod append;
pub mod attachment;
mod backlog;
pub mod backup;
pub mod block;
mod budget;
pub mod cursor;
pub mod erase;
mod expiry;
pub mod figures;
pub mod foreign;
mod gap;
mod grant;
mod heads;
pub mod history;
mod host;
pub mod hosting_task;
pub mod import;
pub mod inbox;
pub mod job;
mod journal;
mod level;
mod live;
pub mod load;
pub mod mailbox;
mod member_state;
pub mod migration;
pub mod old_snapshot;
pub mod outbox;
mod peer;
mod poll;
mod probe;
pub mod push;
mod reference;
pub mod repartition;
pub mod replication;
pub mod report;
pub mod retention;
mod rewind;
pub mod room;
pub mod roster;
pub mod rotation;
pub mod sample;
mod sent;
mod sql;
mod statistics;
pub mod tables;
mod throttle;
pub mod token;

#[cfg(feature = "explain")]
pub use sql::explain;
use sql::{
    admit, column, contents, decode, entity, entry, model, page, projection, queries, read, schema,
    statement, transaction,
};
pub use sql::{connection, dsn, error, fence, keys, seal, store};

pub use account::{
    ADDRESS_CREDENTIAL, Account, AccountDigest, AccountPosition, AccountRow, BOT_CREDENTIAL, Created,
    DeviceChange, Merged, ProfileUpdate, PutKeys, ScannedAccount, SecurityStamp,
};
pub use admit::Admitted;
pub use annotation::Annotated;
pub use append::{AppendTime, batch_result};
pub use block::{Block, BlockCursor, BlockQuery};
pub use budget::{CountPosition, Pool};
pub use connection::Limits;
pub use cursor::{Advanced, CursorAdvance};
pub use dsn::{Dsn, Engine};
pub use entry::MAX_BODY_BYTES;
pub use erase::{DeletedId, Deletion, Detached, Removal};
pub use error::{Changed, DriverError, Retry, StoreError};
pub use fence::{Access, Fence, FenceState, Moving};
pub use foreign::{Foreign, ForeignError, ForeignValue, Reads, StatementError};
pub use gap::AroundGap;
pub use grant::Grant;
pub use history::{AnnotatedPage, HistoryQuery, HistoryReader, PageShape};
pub use host::{Claim, HOSTED_PAGE, Host, HostChange, Hosting, HostingState, QueuingChange};
pub use inbox::{InboxDetails, InboxKey, InboxList, InboxQuery};
pub use journal::JournalTrimmer;
pub use keys::StorageKeys;
pub use load::{EntriesAfter, Position, PositionQuery};
pub use member_state::{MAX_RECEIPTS, MemberStateId, MemberStateOutcome, ReceiptPage};
pub use migration::{Bootstrap, BootstrapReplica, BootstrapReplicas, Content};
pub use outbox::{
    Announce, Event, EventBody, MAX_EVENTS_READ, MessageChange, MessageChanges, Recipient, RoomEvent,
};
pub use peer::{DIRECTORY_PEERS_ID, Peer};
pub use poll::PollPosition;
pub use probe::RareRows;
pub use reference::schema_reference;
pub use repartition::step_result;
pub use retention::{Keep, Retention, TrimmedPage};
pub use rewind::{Ancestry, ChangedConversation, ScanPosition, ScannedPage};
pub use room::StandingQuery;
pub use roster::{AccountList, ClassEntry, ListEntry, Listed, ListedConversation, Listing};
#[cfg(feature = "planted-bugs")]
pub use sql::planted::PlantedBug;
pub use sql::queue::{Permit, Priority, Scoped};
pub use sql::usage::{ConnectionObserver, ConnectionUse, PoolSize};
pub use store::{Database, Store, StoreConfig};
pub use throttle::Throttle;
pub use token::TokenRow;
