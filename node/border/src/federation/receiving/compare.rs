//! Compares a peer's heads with this cluster's, and makes the events that the peer may lack owed to it.

use super::{CONCURRENCY, malformed};
use crate::federation::Federation;
use crate::federation::access::{Access, Evidence, unavailable};
use futures::StreamExt as _;
use tim_core::border::shipping::Answer;
use tim_federation::ClusterId;
use tim_peer::shipments::{COMPARISONS_MAX, Claim, RECORDS_MAX, encode_heads};
use tim_proto::federation::v1::comparison_result::Status as Outcome;
use tim_proto::federation::v1::{Comparison, ComparisonResult};
use tonic::Status;

#[crate::boxed]
pub(super) async fn all(
    federation: &Federation,
    peer: ClusterId,
    comparisons: Vec<Comparison>,
) -> Result<Vec<ComparisonResult>, Status> {
    if comparisons.len() > COMPARISONS_MAX {
        let reason = format!("expected at most {COMPARISONS_MAX} comparisons in a request");
        return Err(Status::invalid_argument(reason));
    }
    let decode = |one: Comparison| Some((one.wants_records, Claim::of_comparison(one)?));
    let comparisons: Option<Vec<(bool, Claim)>> = comparisons.into_iter().map(decode).collect();
    let comparisons = comparisons.ok_or_else(malformed)?;
    let events: usize = comparisons.iter().map(|(_, claim)| claim.cost()).sum();
    federation.network.charge(peer, events.saturating_sub(1), 0).await;

    let compare = |comparison| one(federation, peer, comparison);
    let mut compared = futures::stream::iter(comparisons)
        .map(compare)
        .buffered(CONCURRENCY);
    let mut results = Vec::new();
    let mut records_left = RECORDS_MAX;
    while let Some(result) = compared.next().await {
        let mut result = result.unwrap_or_else(|answer| {
            tracing::debug!(%peer, ?answer, "a conversation is not compared");
            let status = match answer {
                Answer::Refused(_) => Outcome::Refused,
                _ => Outcome::Unavailable,
            };
            ComparisonResult {
                status: status.into(),
                ..ComparisonResult::default()
            }
        });
        result.records.truncate(records_left);
        records_left -= result.records.len();
        results.push(result);
    }
    Ok(results)
}

#[crate::boxed]
async fn one(
    federation: &Federation,
    peer: ClusterId,
    (wants_records, claim): (bool, Claim),
) -> Result<ComparisonResult, Answer> {
    let evidence = Evidence {
        records: &claim.records,
        ..Evidence::default()
    };
    let access = Access::check(federation, peer, claim.conversation, evidence).await?;
    let databases = &federation.runtime.databases;
    let id = claim.conversation.id();
    let log = databases
        .signed_logs(&[id])
        .await
        .map_err(unavailable)?
        .pop()
        .flatten();
    let heads = log.map(|log| log.heads).unwrap_or_default();
    if !heads.is_empty() {
        if !access.may_read {
            return Err(unavailable(
                "the copy of the room shows no member of the peer yet",
            ));
        }
        access.store_new_records(federation).await?;
    }
    if !heads.iter().all(|head| claim.heads.contains(head)) {
        let offered = if claim.heads.is_empty() {
            databases.offer_log(&[id], peer).await
        } else {
            databases.offer(&[id], Some(peer)).await
        };
        offered.map_err(unavailable)?;
    }
    let has_heads = claim.heads.iter().all(|head| heads.contains(head))
        || databases
            .has_events(&[(id, claim.heads)])
            .await
            .map_err(unavailable)?
            == [true];
    let records = access.records().filter(|_| wants_records);
    Ok(ComparisonResult {
        status: Outcome::Compared.into(),
        heads: encode_heads(&heads),
        has_heads,
        records: records.map(|record| record.bytes().clone()).collect(),
    })
}
