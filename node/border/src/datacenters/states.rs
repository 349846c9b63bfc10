//! Ships owed cursors and member states, once a second.
//!
//! Both travel as their current value, so any number of changes to one of them cost one transfer.

pub(crate) mod cursors;
pub(crate) mod member_states;

use crate::{Border, MESSAGE_BYTES_MAX};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, DatabaseName};
use tim_node_runtime::clock;
use tim_node_runtime::datacenters::Member;
use tim_node_runtime::periodic::Periodic;
use tim_proto::border::v1::replication_client::ReplicationClient;
use tim_store::owed::{MAX_OWED_LISTED, Owed, OwedKind, OwedOrder, OwedQuery};
use tonic::Status;
use tonic::transport::Channel;

const INTERVAL: Duration = Duration::from_secs(1);
const PAGES_AT_ONCE: usize = 4;

/// The kinds of owed rows that this module ships.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Cursors,
    MemberStates,
}

/// Ships one database's owed rows of one kind to one peer, until it is dropped.
pub(crate) async fn ship(border: &Border, peer: &Member, database: &DatabaseName, kind: Kind) {
    let health = &border.runtime.health;
    let task = match kind {
        Kind::Cursors => Periodic::new(health, "border cursors", INTERVAL),
        Kind::MemberStates => Periodic::new(health, "border member states", INTERVAL),
    };
    let step = || async {
        let pass = Pass {
            border,
            peer,
            database,
            kind,
            channel: border.data_centers.connected(peer.number).await,
        };
        pass.run().await
    };
    let subject = format!("{database} to {}", peer.name);
    task.subject(subject).fixed_rate().run(step).await;
}

/// One pass over the owed rows.
pub(crate) struct Pass<'a> {
    pub(crate) border: &'a Border,
    pub(crate) peer: &'a Member,
    database: &'a DatabaseName,
    kind: Kind,
    channel: Channel,
}

impl Pass<'_> {
    pub(crate) fn client(&self) -> ReplicationClient<Channel> {
        ReplicationClient::new(self.channel.clone()).max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    #[crate::boxed]
    async fn run(&self) -> Result<(), Report> {
        let begun_ns = clock::wall_ns();
        let mut after = None;
        let kind = match self.kind {
            Kind::Cursors => OwedKind::Cursor,
            Kind::MemberStates => OwedKind::MemberState,
        };
        loop {
            let mut pages = FuturesUnordered::new();
            let mut has_more = true;
            while has_more && pages.len() < PAGES_AT_ONCE {
                let query = OwedQuery {
                    peer: self.peer.number,
                    kind,
                    order: OwedOrder::Oldest(after),
                    limit: MAX_OWED_LISTED,
                };
                let rows = self.border.runtime.databases.owed(self.database, query).await?;
                let is_full = rows.len() >= MAX_OWED_LISTED as usize;
                has_more = is_full && rows.last().is_some_and(|row| row.since_ns < begun_ns);
                after = rows.last().map(Owed::position);
                pages.push(self.send(rows));
            }
            while let Some(result) = pages.next().await {
                result?;
            }
            if !has_more {
                return Ok(());
            }
        }
    }

    #[crate::boxed]
    async fn send(&self, rows: Vec<Owed>) -> Result<(), Report> {
        if rows.is_empty() {
            return Ok(());
        }
        let done = match self.kind {
            Kind::Cursors => cursors::send(self, rows).await?,
            Kind::MemberStates => member_states::send(self, rows).await?,
        };
        if done.is_empty() {
            return Ok(());
        }
        self.border
            .runtime
            .databases
            .clear_owed(self.database, &done)
            .await
    }
}

/// A peer's request, sorted by what is done with each item.
pub(crate) struct Received<T> {
    /// Per item, whether the sender can clear its owed row. So far that holds for the items of deleted
    /// accounts.
    pub(crate) merged: Vec<bool>,
    /// The items to merge, and their indexes in the request. Those whose database is unavailable are left
    /// out.
    pub(crate) items: Vec<T>,
    pub(crate) indexes: Vec<usize>,
}

/// Validates and sorts a request. `items` is `None` if one of them is malformed.
pub(crate) async fn receive<T>(
    border: &Border,
    items: Option<Vec<T>>,
    subject_of: fn(&T) -> (&ConversationId, &AccountId),
) -> Result<Received<T>, Status> {
    let items = items.filter(|items| items.len() <= MAX_OWED_LISTED as usize);
    let items = items.ok_or_else(|| Status::invalid_argument("malformed or too many items"))?;
    let mut accounts: Vec<AccountId> = items.iter().map(|item| subject_of(item).1.clone()).collect();
    accounts.sort_unstable();
    accounts.dedup();
    let deleted = border.service.accounts.existing.deleted_among(&accounts).await;
    let deleted = deleted.map_err(|report| crate::status(&report))?;
    let mut received = Received {
        merged: Vec::new(),
        items: Vec::new(),
        indexes: Vec::new(),
    };
    for (index, item) in items.into_iter().enumerate() {
        let (conversation, account) = subject_of(&item);
        let is_deleted = deleted.iter().any(|(deleted, _)| deleted == account);
        received.merged.push(is_deleted);
        if !is_deleted && border.runtime.databases.write_error_of(conversation).is_none() {
            received.indexes.push(index);
            received.items.push(item);
        }
    }
    Ok(received)
}
