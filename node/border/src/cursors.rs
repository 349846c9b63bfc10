//! Replicates delivery cursors, once a second. A cursor stays owed until the peer has the events that it names.

use crate::shipments::{decode_conversation, decode_heads, encode_conversation, encode_heads};
use crate::{Border, MESSAGE_BYTES_MAX};
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::CursorPosition;
use tim_core::id::{AccountId, DataCenterNumber, DatabaseName, DeviceClass, Seq};
use tim_node_runtime::clock;
use tim_node_runtime::datacenters::Member;
use tim_proto::border::v1::replication_client::ReplicationClient;
use tim_proto::border::v1::{MergeCursorsRequest, ShippedCursor};
use tim_store::replication::{
    CursorId, ForeignCursor, MAX_OWED_LISTED, Owed, OwedKind, OwedOrder, OwedQuery, Subject,
};
use tokio::time::MissedTickBehavior;
use tonic::Status;
use tonic::transport::Channel;

const INTERVAL: Duration = Duration::from_secs(1);
const PAGES_AT_ONCE: usize = 4;

/// Ships one database's cursors to one peer, until it is dropped.
pub(crate) async fn ship(border: &Border, peer: &Member, database: &DatabaseName) {
    let mut interval = tokio::time::interval(INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let pass = Pass {
            border,
            peer,
            database,
            channel: border.data_centers.connected(peer.number).await,
        };
        // `Databases` and the link report the errors.
        if let Err(report) = Box::pin(pass.run()).await {
            tracing::debug!(code = report.cause().code, "{report}");
        }
    }
}

/// One pass over the owed cursors.
struct Pass<'a> {
    border: &'a Border,
    peer: &'a Member,
    database: &'a DatabaseName,
    channel: Channel,
}

impl Pass<'_> {
    async fn run(&self) -> Result<(), Report> {
        let (begun_ns, mut after) = (clock::wall_ns(), None);
        loop {
            let mut pages = FuturesUnordered::new();
            let mut has_more = true;
            while has_more && pages.len() < PAGES_AT_ONCE {
                let query = OwedQuery {
                    peer: self.peer.number,
                    kind: OwedKind::Cursor,
                    order: OwedOrder::Oldest(after),
                    limit: MAX_OWED_LISTED,
                };
                let rows = self.border.runtime.databases.owed(self.database, query).await?;
                let is_full = rows.len() >= MAX_OWED_LISTED as usize;
                has_more = is_full && rows.last().is_some_and(|row| row.since_ns < begun_ns);
                after = rows.last().map(Owed::position);
                pages.push(Box::pin(self.send(rows)));
            }
            while let Some(result) = pages.next().await {
                result?;
            }
            if !has_more {
                return Ok(());
            }
        }
    }

    async fn send(&self, rows: Vec<Owed>) -> Result<(), Report> {
        let databases = &self.border.runtime.databases;
        let with_id = |row: Owed| match &row.subject {
            Subject::Cursor(id) => Some((id.clone(), row)),
            _ => None,
        };
        let (ids, rows): (Vec<CursorId>, Vec<Owed>) = rows.into_iter().filter_map(with_id).unzip();
        if ids.is_empty() {
            return Ok(());
        }
        let positions = databases.cursor_positions(&ids).await?;
        let (mut done, mut sent, mut cursors) = (Vec::new(), Vec::new(), Vec::new());
        for ((id, row), position) in ids.iter().zip(rows).zip(positions) {
            match position {
                Some(position) => {
                    cursors.push(encode(id, &position));
                    sent.push(row);
                }
                None => done.push(row),
            }
        }
        let mut client =
            ReplicationClient::new(self.channel.clone()).max_encoding_message_size(MESSAGE_BYTES_MAX);
        let response = client.merge_cursors(MergeCursorsRequest { cursors }).await;
        let merged = response.map_err(|status| crate::report(&self.peer.name, &status))?;
        let merged = sent.into_iter().zip(merged.into_inner().merged);
        done.extend(merged.filter_map(|(row, is_merged)| is_merged.then_some(row)));
        if done.is_empty() {
            return Ok(());
        }
        databases.clear_owed(self.database, &done).await
    }
}

/// Advances the local cursors. Returns for each one whether the sender can forget it.
pub(crate) async fn merge(
    border: &Border,
    from: DataCenterNumber,
    cursors: &[ShippedCursor],
) -> Result<Vec<bool>, Status> {
    let cursors: Option<Vec<ForeignCursor>> = cursors.iter().map(decode).collect();
    let cursors = cursors.filter(|cursors| cursors.len() <= MAX_OWED_LISTED as usize);
    let cursors = cursors.ok_or_else(|| Status::invalid_argument("malformed or too many cursors"))?;
    let mut accounts: Vec<AccountId> = cursors.iter().map(|cursor| cursor.id.account.clone()).collect();
    accounts.sort_unstable();
    accounts.dedup();
    let deleted = border.service.accounts.deleted_among(&accounts).await;
    let deleted = deleted.map_err(|report| crate::status(&report))?;
    let databases = &border.runtime.databases;
    let (mut merged, mut places, mut wanted) = (Vec::new(), Vec::new(), Vec::new());
    for (place, cursor) in cursors.into_iter().enumerate() {
        let is_deleted = deleted.iter().any(|(account, _)| *account == cursor.id.account);
        merged.push(is_deleted);
        if !is_deleted && databases.trouble_of(&cursor.id.conversation).is_none() {
            places.push(place);
            wanted.push(cursor);
        }
    }
    let results = databases.merge_cursors(from, &wanted).await;
    for (place, is_merged) in places
        .into_iter()
        .zip(results.map_err(|report| crate::status(&report))?)
    {
        merged[place] = is_merged;
    }
    Ok(merged)
}

fn encode(id: &CursorId, position: &CursorPosition) -> ShippedCursor {
    let (heads, seq) = match position {
        CursorPosition::Seq(seq) => (Vec::new(), seq.0),
        CursorPosition::Heads(heads) => (encode_heads(heads), 0),
    };
    ShippedCursor {
        conversation: encode_conversation(&id.conversation),
        account: id.account.as_str().to_owned(),
        device_class: id.class.0.into(),
        heads,
        seq,
    }
}

fn decode(cursor: &ShippedCursor) -> Option<ForeignCursor> {
    let id = CursorId {
        conversation: decode_conversation(&cursor.conversation)?,
        account: AccountId::new(&cursor.account).ok()?,
        class: DeviceClass(cursor.device_class.try_into().ok()?),
    };
    let position = match cursor.heads.as_slice() {
        [] => CursorPosition::Seq(Seq(cursor.seq)),
        heads => CursorPosition::Heads(decode_heads(heads)?),
    };
    Some(ForeignCursor { id, position })
}
