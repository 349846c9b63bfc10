//! Replicates delivery cursors. A cursor stays owed while the peer awaits an event that it names.

use crate::Border;
use crate::datacenters::states::{self, Pass};
use crate::shared::cursors::{decode, encode};
use tim_catalogue::Report;
use tim_core::id::DataCenterNumber;
use tim_proto::border::v1::{MergeCursorsRequest, ShippedCursor};
use tim_store::ids::CursorId;
use tim_store::owed::{Owed, Subject};
use tim_store::replication::ForeignCursor;
use tonic::Status;

/// Sends the current positions of owed rows. Returns the rows that can be cleared.
#[crate::boxed]
pub(crate) async fn send(pass: &Pass<'_>, rows: Vec<Owed>) -> Result<Vec<Owed>, Report> {
    let with_id = |row: Owed| match &row.subject {
        Subject::Cursor(id) => Some((id.clone(), row)),
        _ => None,
    };
    let (ids, rows): (Vec<CursorId>, Vec<Owed>) = rows.into_iter().filter_map(with_id).unzip();
    let positions = pass.border.runtime.databases.cursor_positions(&ids).await?;
    let mut done = Vec::new();
    let mut sent = Vec::new();
    let mut cursors = Vec::new();
    for ((id, row), position) in ids.iter().zip(rows).zip(positions) {
        match position {
            Some(position) => {
                cursors.push(encode(id, &position));
                sent.push(row);
            }
            None => done.push(row),
        }
    }
    let response = pass.client().merge_cursors(MergeCursorsRequest { cursors }).await;
    let merged = response.map_err(|status| crate::report(&pass.peer.name, &status))?;
    let merged = sent.into_iter().zip(merged.into_inner().merged);
    done.extend(merged.filter_map(|(row, is_merged)| is_merged.then_some(row)));
    Ok(done)
}

/// Advances the local cursors. Returns for each one whether the sender can clear its owed row.
#[crate::boxed]
pub(crate) async fn merge(
    border: &Border,
    from: DataCenterNumber,
    cursors: &[ShippedCursor],
) -> Result<Vec<bool>, Status> {
    let cursors: Option<Vec<ForeignCursor>> = cursors.iter().map(decode).collect();
    let mut received = states::receive(border, cursors, |cursor| {
        (&cursor.id.conversation, &cursor.id.account)
    })
    .await?;
    let results = border
        .runtime
        .databases
        .merge_cursors(from, &received.items)
        .await;
    let results = results.map_err(|report| crate::status(&report))?;
    for (index, is_merged) in received.indexes.into_iter().zip(results) {
        received.merged[index] = is_merged;
    }
    Ok(received.merged)
}
