//! Answers the peers' sweeps and joins. The link refuses these calls unless this data centre replicates.

use super::compare::{PAGE_ITEMS, mark_unmatched};
use super::convert;
use crate::MESSAGE_BYTES_MAX;
use crate::datacenters::join::transfer;
use std::sync::Arc;
use tim_core::border::sweep::{BucketHashes, Buckets, Digest, Kind, Range};
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::Phase;
use tim_proto::border::v1::repair_server::{Repair, RepairServer};
use tim_proto::border::v1::{
    HashRangeReply, HashRangeRequest, ReadSnapshotReply, ReadSnapshotRequest, ReconcileReply,
    ReconcileRequest, SweepRange,
};
use tim_store::replication::digest::DigestPage;
use tonic::{Request, Response, Status};

pub(crate) fn service(runtime: Arc<Runtime>) -> RepairServer<Handler> {
    RepairServer::new(Handler { runtime }).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[derive(Debug)]
pub(crate) struct Handler {
    runtime: Arc<Runtime>,
}

impl Handler {
    async fn read(&self, range: Option<SweepRange>) -> Result<(Range, DigestPage), Status> {
        let range = range.and_then(convert::range);
        let range = range.ok_or_else(|| Status::invalid_argument("invalid range"))?;
        let page = self.runtime.databases.digests(range, 2 * PAGE_ITEMS).await;
        Ok((range, page.map_err(|report| crate::status(&report))?))
    }
}

#[tim_macros::boxed_impl]
impl Repair for Handler {
    async fn read_snapshot(
        &self,
        request: Request<ReadSnapshotRequest>,
    ) -> Result<Response<ReadSnapshotReply>, Status> {
        transfer::serve(&self.runtime, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn hash_range(
        &self,
        request: Request<HashRangeRequest>,
    ) -> Result<Response<HashRangeReply>, Status> {
        let phase = self.runtime.data_centers.as_ref().map(|all| all.phase());
        let (range, mut page) = self.read(request.into_inner().range).await?;
        let hashes = BucketHashes::of(&page.digests).0.to_vec();
        let hashes_with_encryption = if range.kind == Kind::Registers {
            page.digests.iter_mut().for_each(Digest::hash_encryption);
            BucketHashes::of(&page.digests).0.to_vec()
        } else {
            Vec::new()
        };
        Ok(Response::new(HashRangeReply {
            active: phase == Some(Phase::Active),
            until_slot: page.until.0,
            hashes,
            hashes_with_encryption,
        }))
    }

    async fn reconcile(
        &self,
        request: Request<ReconcileRequest>,
    ) -> Result<Response<ReconcileReply>, Status> {
        let peer = crate::caller(&request)?;
        let request = request.into_inner();
        let (range, mut page) = self.read(request.range).await?;
        let theirs = convert::digests(request.digests, range.from..range.until);
        let theirs = theirs.ok_or_else(|| Status::invalid_argument("invalid digests"))?;
        page.digests
            .retain(|digest| Buckets(request.buckets).contains(digest));
        if range.kind != Kind::Registers {
            let marked = mark_unmatched(&self.runtime, peer, &page, &theirs).await;
            marked.map_err(|report| crate::status(&report))?;
        }
        Ok(Response::new(ReconcileReply {
            digests: convert::digests_to_proto(&page.digests),
            until_slot: page.until.0,
        }))
    }
}
