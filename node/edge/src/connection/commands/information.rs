//! Command 42, queries for account profiles and room details. Clients query all members of a room at once, so
//! the response is split into frames that every client can read.

use super::pieces;
use crate::connection::{Connection, Continuation};
use crate::refusal::Refusal;
use crate::session::frames;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::id::AccountId;
use tim_node_service::{Error, Service};
use tim_store::Priority;
use tim_wire::{Command, Encoding, ErrorCode, TimNodes, WireStruct};

/// Records read at once. Each may have 64 KiB.
const READ_AT_ONCE: usize = 64;
/// Maximum overhead of one record in a frame.
const AROUND_BYTES: usize = 32;

/// A record and its ID.
pub(super) struct Found<B> {
    pub(super) id: String,
    /// The record in its wire form.
    pub(super) bean: B,
    /// Its approximate encoded size.
    pub(super) bytes: usize,
}

/// A kind of record that clients query by ID.
pub(super) trait Subject: 'static {
    type Id: Ord + Send + 'static;
    /// The record's wire form.
    type Bean: WireStruct + Send + 'static;

    /// Functions that each remove one potentially large field, least important first.
    const EXPENDABLE: &'static [fn(&mut Self::Bean)];

    /// Parses an ID. An invalid one matches nothing.
    fn id(text: String) -> Option<Self::Id>;

    /// Reads the records that exist and that `viewer` may see.
    fn read(
        service: Arc<Service>,
        viewer: AccountId,
        ids: Vec<Self::Id>,
    ) -> BoxFuture<'static, Result<Vec<Found<Self::Bean>>, Error>>;

    /// Removes what only sessions with the messenger extensions receive.
    fn remove_extensions(_: &mut Self::Bean) {}

    /// Builds one frame of the response.
    fn answer(found: BTreeMap<String, Self::Bean>) -> TimNodes;
}

/// Handles a query.
pub(super) fn ask<S: Subject>(connection: &mut Connection, nodes: TimNodes) -> Result<(), Refusal> {
    let asked = nodes.nodelist.unwrap_or_default();
    if asked.is_empty() {
        let detail = "nodes.nodelist: empty; at least one ID is required".to_owned();
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    }
    let mut ids: Vec<S::Id> = asked.into_iter().filter_map(S::id).collect();
    ids.sort();
    ids.dedup();
    answer_next::<S>(connection, ids, false);
    Ok(())
}

/// Handles a query without a type. It is about `First` if one of its leading IDs names such an object, and
/// about `Second` otherwise.
pub(super) fn ask_either<First: Subject, Second: Subject>(connection: &mut Connection, nodes: TimNodes) {
    let Some(viewer) = viewer(connection) else { return };
    let leading = nodes.nodelist.iter().flatten().take(READ_AT_ONCE).cloned();
    let found = First::read(
        Arc::clone(&connection.edge.service),
        viewer,
        leading.filter_map(First::id).collect(),
    );
    let found = connection.edge.watch("profiles", found);
    connection.wait(found, |connection, found| {
        let asked = found.map_err(Refusal::from).and_then(|found| {
            if found.is_empty() {
                ask::<Second>(connection, nodes)
            } else {
                ask::<First>(connection, nodes)
            }
        });
        if let Err(refusal) = asked {
            refusal.answer(connection, Command::Nodes.tim_type());
        }
    });
}

fn viewer(connection: &Connection) -> Option<AccountId> {
    connection.live.as_ref().map(|live| live.principal().account)
}

/// Removes fields until the record fits into one of the client's frames.
fn shorten<S: Subject>(found: &mut Found<S::Bean>, frame_bytes_max: usize) {
    let mut expendable = S::EXPENDABLE.iter();
    while found.id.len() + found.bytes + AROUND_BYTES > frame_bytes_max
        && let Some(leave_out) = expendable.next()
    {
        leave_out(&mut found.bean);
        found.bytes = found.bean.encode_payload(Encoding::Thrift).len();
    }
}

/// Reads and sends one batch of records, and then continues with the remaining IDs.
fn answer_next<S: Subject>(connection: &mut Connection, mut ids: Vec<S::Id>, is_answered: bool) {
    let Some(viewer) = viewer(connection) else { return };
    let encoding = connection.encoding(Encoding::Thrift);
    let edge = Arc::clone(&connection.edge);
    // Take from the end, so that the remaining IDs are not moved.
    let some = ids.split_off(ids.len().saturating_sub(READ_AT_ONCE));
    connection.begin_when_read(Box::pin(async move {
        let read = S::read(Arc::clone(&edge.service), viewer.clone(), some);
        let found = Priority::Interactive
            .scope_for(&viewer, edge.watch("profiles", read))
            .await;
        let continuation: Continuation = Box::new(move |connection| match found {
            Err(error) => Refusal::from(error).answer(connection, Command::Nodes.tim_type()),
            Ok(mut found) => {
                let frame_bytes_max = connection.live.as_ref().map_or(usize::MAX, |live| {
                    live.frame_bytes_max.min(live.form().field_bytes_max)
                });
                let has_extensions = connection.live.as_ref().is_some_and(|live| live.extensions);
                for found in &mut found {
                    if !has_extensions {
                        S::remove_extensions(&mut found.bean);
                    }
                    shorten::<S>(found, frame_bytes_max);
                }
                let bytes_of = |found: &Found<S::Bean>| found.id.len() + found.bytes + AROUND_BYTES;
                let mut runs = pieces::runs(found, pieces::frame_bytes(encoding), bytes_of);
                if runs.is_empty() && ids.is_empty() && !is_answered {
                    // An empty result still gets a response.
                    runs.push(Vec::new());
                }
                let is_answered = is_answered || !runs.is_empty();
                let frame = |run: Vec<Found<S::Bean>>| {
                    let found = run.into_iter().map(|found| (found.id, found.bean));
                    frames::nodes(&S::answer(found.collect()), encoding)
                };
                let frames = runs.into_iter().map(frame).collect();
                let then: Continuation = Box::new(move |connection| {
                    if !ids.is_empty() {
                        answer_next::<S>(connection, ids, is_answered);
                    }
                });
                pieces::send(connection, frames, then);
            }
        });
        continuation
    }));
}
