//! Gives every node a copy of every stream. A node pushes each record as soon as it has written it, and
//! pulls what it has missed.

use super::{append, end_streams};
use crate::layers::Layers;
use crate::withdrawal_log::Contact;
use crate::withdrawal_log::segments::{Piece, Segments};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::membership::Member;
use tim_core::id::NodeName;
use tim_core::rewind::continuity::WriterState;
use tim_core::withdrawal::{Mark, SegmentId, StreamId};
use tim_environment::transport;
use tim_node_runtime::peers::caller;
use tim_proto::peer::v1::withdrawals_server::{Withdrawals, WithdrawalsServer};
use tim_proto::peer::v1::{CopyLogReply, CopyLogRequest, LogPiece};
use tim_store::rewind;
use tim_store::withdrawals::Item;
use tokio::time::{Instant, timeout};
use tonic::{Code, Request, Response, Status};

/// How long a withdrawal waits for the peers' copies.
pub(super) const PUSH_LIMIT: Duration = Duration::from_millis(250);
/// The time allowed for one page of a pull.
const PULL_LIMIT: Duration = Duration::from_secs(3);
/// A page ends after the segment that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;
/// How often new peers are contacted, and how often one of the others.
const CONTACT_INTERVAL: Duration = Duration::from_secs(1);
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
/// How long a failed node's port gets to refuse a connection.
const PORT_LIMIT: Duration = Duration::from_millis(500);
/// After this time without its node, a stream counts as ended with a gap.
const ABSENCE_MAX: Duration = Duration::from_mins(10);

/// The result of [`pull_all`].
pub(super) struct Pulled {
    /// This node's stream, and those of the peers that have responded.
    pub(super) live: BTreeSet<StreamId>,
    pub(super) has_older_node: bool,
}

fn to_proto(piece: Piece) -> LogPiece {
    LogPiece {
        start_unix_ms: piece.id.start_ms,
        stream: piece.id.stream.0,
        offset: piece.offset,
        frames: piece.frames.into(),
    }
}

fn from_proto(piece: LogPiece) -> Piece {
    Piece {
        id: SegmentId {
            start_ms: piece.start_unix_ms,
            stream: StreamId(piece.stream),
        },
        offset: piece.offset,
        frames: piece.frames.into(),
    }
}

fn peers(node: &Layers) -> BTreeMap<NodeName, Member> {
    let mut peers = node.members.borrow().nodes().clone();
    peers.remove(&node.name);
    peers
}

#[tim_macros::boxed]
async fn call(node: &Layers, peer: &NodeName, request: CopyLogRequest) -> Result<CopyLogReply, Code> {
    let link = node
        .peers
        .links()
        .link(peer)
        .await
        .map_err(|_| Code::Unavailable)?;
    let reply = link.withdrawals().copy_log(request).await;
    reply.map(Response::into_inner).map_err(|status| status.code())
}

/// Sends new frames to all peers. One that misses them pulls them later.
#[tim_macros::boxed]
pub(super) async fn push(node: &Layers, pieces: Vec<Piece>, limit: Duration) {
    let request = CopyLogRequest {
        written: pieces.into_iter().map(to_proto).collect(),
        ..CopyLogRequest::default()
    };
    let peers = peers(node);
    let mut calls = Vec::new();
    for peer in peers.keys() {
        calls.push(call(node, peer, request.clone()));
    }
    _ = timeout(limit, join_all(calls)).await;
}

/// Copies all that a peer has and this node lacks. Returns `None` if that fails.
#[tim_macros::boxed]
async fn pull(node: &Layers, peer: NodeName, member: Member) -> Option<Contact> {
    let log = &node.withdrawals;
    let mut asked = None;
    let stream = loop {
        let objects = log.look(Segments::objects).await.ok()?;
        let ends = objects.iter().map(|object| Piece {
            id: object.id,
            offset: object.length,
            frames: Vec::new(),
        });
        let request = CopyLogRequest {
            written: Vec::new(),
            ends: ends.map(to_proto).collect(),
            pulls: true,
        };
        let reply = match timeout(PULL_LIMIT, call(node, &peer, request)).await.ok()? {
            Err(Code::Unimplemented) => break None,
            reply => reply.ok()?,
        };
        let bytes: usize = reply.missing.iter().map(|piece| piece.frames.len()).sum();
        let pieces = reply.missing;
        if bytes > 0 {
            log.with(move |segments| add_all(segments, pieces)).await.ok()?;
        }
        // The peer may keep offering segments that this node has trimmed, or cannot decrypt.
        if bytes < PAGE_BYTES || asked.replace(objects.clone()) == Some(objects) {
            break Some(StreamId(reply.stream));
        }
    };
    let contact = Contact {
        member,
        stream,
        pulled: Instant::now(),
    };
    let earlier = log.contacts.0.lock().insert(peer, contact.clone());
    if let Some(earlier) = earlier.filter(|earlier| earlier.stream != stream) {
        // Its process is gone, but this node has not seen when.
        note_end(node, earlier.stream, false).await;
    }
    Some(contact)
}

/// Returns whether every piece has continued its segment.
fn add_all(segments: &mut Segments, pieces: Vec<LogPiece>) -> std::io::Result<bool> {
    let mut is_whole = true;
    for piece in pieces {
        is_whole &= segments.add(&from_proto(piece))?;
    }
    Ok(is_whole)
}

/// Records that a contact's process has ended.
async fn note_end(node: &Layers, stream: Option<StreamId>, is_whole: bool) {
    match stream {
        Some(stream) => end_streams(node, vec![stream], is_whole).await,
        None => append(node, vec![Item::Mark(Mark::Missed)]).await,
    }
}

/// Returns whether a node's machine is reachable, and its process is gone. A silent node may only be cut off,
/// and go on logging.
#[tim_macros::boxed]
async fn has_crashed(member: &Member) -> bool {
    let connected = timeout(PORT_LIMIT, transport::connect(member.address)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
}

/// Records the end of the contacts that have just crashed. This node has received each of their records as
/// it was written.
#[tim_macros::boxed]
async fn note_departures(node: &Layers) {
    let members = Arc::clone(&node.members.borrow());
    let contacts = &node.withdrawals.contacts;
    let mut departed = contacts.all();
    departed.retain(|name, _| members.get(name).is_none());
    contacts.0.lock().retain(|name, _| !departed.contains_key(name));
    // A node that the others have marked as failed cannot tell what they have logged since.
    if members.get(&node.name).is_none() {
        return;
    }
    let mut notes = Vec::new();
    for contact in departed.values() {
        notes.push(async move {
            if contact.stream.is_none() || has_crashed(&contact.member).await {
                note_end(node, contact.stream, true).await;
            }
        });
    }
    join_all(notes).await;
}

/// Copies the logs of all peers.
#[tim_macros::boxed]
pub(super) async fn pull_all(node: &Layers) -> Pulled {
    note_departures(node).await;
    let mut pulls = Vec::new();
    for (name, member) in peers(node) {
        pulls.push(pull(node, name, member));
    }
    let contacts = Vec::from_iter(join_all(pulls).await.into_iter().flatten());
    let streams = contacts.iter().filter_map(|contact| contact.stream);
    Pulled {
        live: streams.chain([node.withdrawals.stream]).collect(),
        has_older_node: contacts.iter().any(|contact| contact.stream.is_none()),
    }
}

/// Keeps this node's copy complete, and records the end of other nodes' streams. Never returns.
#[tim_macros::boxed]
pub(crate) async fn follow(node: &Layers) {
    let mut members = node.members.clone();
    let mut repaired = Instant::now();
    let mut absent = BTreeMap::new();
    loop {
        members.mark_unchanged();
        note_departures(node).await;
        let contacts = node.withdrawals.contacts.all();
        let mut stalest = None;
        if repaired.elapsed() >= REPAIR_INTERVAL {
            repaired = Instant::now();
            stalest = contacts
                .iter()
                .min_by_key(|(_, contact)| contact.pulled)
                .map(|(name, _)| name);
            end_absent(node, &contacts, &mut absent).await;
        }
        for (name, member) in peers(node) {
            let is_known = contacts
                .get(&name)
                .is_some_and(|known| known.member.generation == member.generation);
            if !is_known || stalest == Some(&name) {
                pull(node, name, member).await;
            }
        }
        if matches!(timeout(CONTACT_INTERVAL, members.changed()).await, Ok(Err(_))) {
            std::future::pending::<()>().await;
        }
    }
}

/// Ends the streams that have had no node for [`ABSENCE_MAX`], so that they hold up no later rewind.
async fn end_absent(
    node: &Layers,
    contacts: &BTreeMap<NodeName, Contact>,
    absent: &mut BTreeMap<SegmentId, Instant>,
) {
    let log = &node.withdrawals;
    let mut heads = log
        .look(|segments| {
            let mut heads = segments.coverage.heads();
            heads.retain(|id| !segments.coverage.has_ended(*id));
            heads
        })
        .await
        .unwrap_or_default();
    heads.retain(|id| id.stream != log.stream && !contacts.values().any(|one| one.stream == Some(id.stream)));
    absent.retain(|id, _| heads.contains(id));
    if !heads.is_empty() && timeout(PULL_LIMIT, has_absent_writer(node)).await == Ok(true) {
        absent.clear();
    }
    heads.retain(|id| absent.entry(*id).or_insert_with(Instant::now).elapsed() >= ABSENCE_MAX);
    let streams = Vec::from_iter(heads.iter().map(|id| id.stream));
    end_streams(node, streams, false).await;
}

/// Returns whether a node that is no member still uses a database. Peers mark its row as suspected, and only
/// a running node makes it active again.
#[tim_macros::boxed]
async fn has_absent_writer(node: &Layers) -> bool {
    let members = Arc::clone(&node.members.borrow());
    for name in node.databases.migrated() {
        let Ok(database) = node.databases.store().database(&name) else {
            continue;
        };
        for writer in rewind::writers(&database).await.unwrap_or_default() {
            let is_member = members.nodes().keys().any(|one| one.as_str() == writer.node);
            if writer.state == WriterState::Active && !is_member {
                return true;
            }
        }
    }
    false
}

pub(crate) fn service(node: Arc<Layers>) -> WithdrawalsServer<Service> {
    WithdrawalsServer::new(Service(node))
}

pub(crate) struct Service(Arc<Layers>);

/// Returns the first frames beyond the caller's `ends`.
fn missing(segments: &Segments, ends: Vec<LogPiece>) -> std::io::Result<Vec<LogPiece>> {
    let ends = BTreeMap::from_iter(ends.into_iter().map(from_proto).map(|end| (end.id, end.offset)));
    let mut pieces = Vec::new();
    let mut bytes = 0;
    // The newest first, because they say which of the older ones are trimmed.
    for object in segments.objects().into_iter().rev() {
        let offset = ends.get(&object.id).copied().unwrap_or(0);
        if offset < object.length && bytes < PAGE_BYTES {
            let piece = segments.read(object.id, offset)?;
            bytes += piece.frames.len();
            pieces.push(to_proto(piece));
        }
    }
    Ok(pieces)
}

#[tim_macros::boxed_impl]
impl Withdrawals for Service {
    async fn copy_log(&self, request: Request<CopyLogRequest>) -> Result<Response<CopyLogReply>, Status> {
        let from = caller(&request)?;
        let CopyLogRequest { written, ends, pulls } = request.into_inner();
        let log = &self.0.withdrawals;
        let exchange = move |segments: &mut Segments| {
            let is_whole = add_all(segments, written)?;
            Ok((
                is_whole,
                if pulls {
                    missing(segments, ends)?
                } else {
                    Vec::new()
                },
            ))
        };
        let exchanged = log.with(exchange).await;
        if !matches!(exchanged, Ok((true, _))) {
            log.contacts.0.lock().remove(&from);
        }
        let (_, missing) = exchanged.map_err(|report| Status::unavailable(report.to_string()))?;
        Ok(Response::new(CopyLogReply {
            stream: log.stream.0,
            missing,
        }))
    }
}
