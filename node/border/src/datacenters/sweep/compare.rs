//! One comparison with a peer.

use super::{convert, registers};
use crate::datacenters::join::transfer::{self, call, unsupported};
use tim_catalogue::Report;
use tim_core::border::sweep::{BucketHashes, Buckets, Digest, Kind, Range, unmatched};
use tim_core::id::{DataCenterNumber, Slot};
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::Member;
use tim_proto::border::v1::{HashRangeRequest, ReconcileRequest};
use tim_store::owed::Resend;
use tim_store::replication::digest::DigestPage;
use tim_store::replication::snapshot::{Position, Stage};

/// The caller's page size. The callee reads up to twice as many, so that it normally covers the same slots.
pub(super) const PAGE_ITEMS: usize = 4_096;
/// The most subjects that one transaction marks.
const MARK_BATCH: usize = 256;

/// The result of one comparison.
pub(super) struct Found {
    /// The end of the prefix that was compared.
    pub(super) until: Slot,
    /// The peer's unmatched digests, which it now owes.
    pub(super) of_peer: Vec<Digest>,
    pub(super) peer_is_active: bool,
    pub(super) n_items: usize,
    pub(super) n_differences: u64,
}

/// Compares a prefix of `range` and starts the repair of its differences.
pub(super) async fn compare(runtime: &Runtime, peer: &Member, range: Range) -> Result<Found, Report> {
    let mut page = runtime.databases.digests(range, PAGE_ITEMS).await?;
    let request = HashRangeRequest {
        range: Some(convert::range_to_proto(range, page.until)),
    };
    let reply = call(runtime, peer, |mut client| async move {
        client.hash_range(request).await
    })
    .await?;
    let compares_encryption = range.kind == Kind::Registers;
    let hashes = if compares_encryption {
        page.digests.iter_mut().for_each(Digest::hash_encryption);
        reply.hashes_with_encryption
    } else {
        reply.hashes
    };
    let hashes = hashes.try_into().ok().filter(|_| reply.until_slot > range.from.0);
    let hashes = BucketHashes(hashes.ok_or_else(|| unsupported(peer, "invalid hashes"))?);
    page.truncate(Slot(reply.until_slot));
    let mut found = Found {
        until: page.until,
        of_peer: Vec::new(),
        peer_is_active: reply.active,
        n_items: page.digests.len() + page.n_members,
        n_differences: 0,
    };
    let buckets = BucketHashes::of(&page.digests).differing(&hashes);
    if buckets.is_empty() {
        return Ok(found);
    }
    if range.kind == Kind::Lists {
        found.n_differences = copy_lists(runtime, peer, range.from, page.until).await?;
        return Ok(found);
    }
    let mut theirs = reconcile(runtime, peer, range, buckets, &mut page).await?;
    if compares_encryption {
        theirs.iter_mut().for_each(Digest::hash_encryption);
    }
    found.until = page.until;
    if range.kind == Kind::Registers {
        let (n_differences, n_parts) = registers::repair(runtime, peer, &page, &theirs).await;
        found.n_differences = n_differences;
        found.n_items += n_parts;
        return Ok(found);
    }
    found.n_items = found.n_items.max(theirs.len());
    let n_marked = mark_unmatched(runtime, peer.number, &page, &theirs).await?;
    // Cursors can differ without a fault.
    if range.kind != Kind::Cursors {
        found.of_peer = unmatched(&theirs, &page.digests);
        found.n_differences = n_marked.max(found.of_peer.len()) as u64;
    }
    Ok(found)
}

/// Exchanges the digests in `buckets`. Reduces `page` to what was compared, and returns the peer's digests.
async fn reconcile(
    runtime: &Runtime,
    peer: &Member,
    range: Range,
    buckets: Buckets,
    page: &mut DigestPage,
) -> Result<Vec<Digest>, Report> {
    page.digests.retain(|digest| buckets.contains(digest));
    let request = ReconcileRequest {
        range: Some(convert::range_to_proto(range, page.until)),
        buckets: buckets.0,
        digests: convert::digests_to_proto(&page.digests),
    };
    let reply = call(runtime, peer, |mut client| async move {
        client.reconcile(request).await
    })
    .await?;
    page.truncate(Slot(reply.until_slot));
    let theirs = convert::digests(reply.digests, range.from..page.until).filter(|_| page.until > range.from);
    theirs.ok_or_else(|| unsupported(peer, "invalid digests"))
}

/// Marks the items of `page` that differ from the peer's as owed to it. Returns their number.
pub(super) async fn mark_unmatched(
    runtime: &Runtime,
    peer: DataCenterNumber,
    page: &DigestPage,
    theirs: &[Digest],
) -> Result<usize, Report> {
    let differing = unmatched(&page.digests, theirs);
    let mut subjects = page.subjects(&differing);
    for cursors in page.cursors(&differing).chunks(MARK_BATCH) {
        subjects.extend(runtime.databases.cursor_subjects(cursors).await?);
    }
    // A page lies within one partition. Marks that a cutover drops are set again by the next comparison.
    let map = runtime.databases.map();
    let database = &map.range_of(Slot(page.until.0.saturating_sub(1))).database;
    for batch in subjects.chunks(MARK_BATCH) {
        runtime
            .databases
            .mark_owed(database, peer, batch, Resend::Heads)
            .await?;
    }
    Ok(subjects.len())
}

/// Adds the peer's list entries in `[from, until)` to the local ones. Returns how many were missing.
///
/// Events restore the lists of their accounts, but no event is resent if a list's database lost commits and
/// the conversation's did not.
async fn copy_lists(runtime: &Runtime, peer: &Member, from: Slot, until: Slot) -> Result<u64, Report> {
    let mut position = Position::at(Stage::Lists, from);
    let mut added = 0;
    while position.is_before(Stage::Lists, until) {
        let pages = transfer::fetch(runtime, peer, &position, until).await?;
        let last = pages.last().ok_or_else(|| unsupported(peer, "no page"))?;
        for page in &pages {
            added += runtime.databases.merge_lists(from, page).await?;
        }
        position = last.next().clone();
    }
    Ok(added)
}
