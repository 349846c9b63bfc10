//! Runs [proposals](tim_core::border::registration) for account IDs, and votes on those of other data
//! centres.

use super::{Replication, decode, proposals, registrar};
use crate::accounts::contested;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::border::registration::{
    Claim, DECISION_TIMEOUT_MS, Message as _, Proposal, Reply, Request, Step,
};
use tim_core::id::{AccountId, DataCenterNumber};
use tim_node_runtime::datacenters::DataCenters;
use tim_node_runtime::random;
use tim_proto::border::v1::VoteRequest;
use tokio::time::{sleep, timeout};
use tracing::Instrument as _;

/// The delay before another ballot. It grows beyond two round trips, so that one of several proposers
/// finishes.
const RETRY_DELAY: Backoff = Backoff::from_millis(100, 1_600);

fn no_majority(observed: &str) -> Report {
    Report::new(&causes::REGISTRAR_UNAVAILABLE, observed)
}

impl Replication {
    /// Decides who owns an ID, and stores the owner's account here. Without `wanted`, it only completes an
    /// earlier decision.
    #[crate::boxed]
    pub(super) async fn decide(
        &self,
        data_centers: &DataCenters,
        id: &AccountId,
        wanted: Option<Claim>,
    ) -> Result<(), Report> {
        let quorum = data_centers.quorum();
        let mut connected = quorum.voters();
        connected.retain(|voter| *voter == data_centers.number() || data_centers.is_reachable(*voter));
        if !quorum.is_met_by(&connected) {
            return Err(no_majority("no majority of the data centres is connected"));
        }
        let proposal = Proposal::new(quorum, wanted, random::number());
        let decision = self.run_proposal(data_centers, id, proposal);
        let decision = decision.instrument(tracing::debug_span!("account_vote"));
        let decided = timeout(Duration::from_millis(DECISION_TIMEOUT_MS), decision).await;
        decided.map_err(|_| no_majority("no majority of the data centres has voted in time"))?
    }

    #[crate::boxed]
    async fn run_proposal(
        &self,
        data_centers: &DataCenters,
        id: &AccountId,
        mut proposal: Proposal,
    ) -> Result<(), Report> {
        let mut failures = 0;
        loop {
            match self.poll_voters(data_centers, id, &mut proposal).await? {
                Step::Send => {}
                Step::Retry | Step::NoQuorum => {
                    let delay_ms = random::jittered_ms(RETRY_DELAY.delay_ms(failures));
                    sleep(Duration::from_millis(delay_ms)).await;
                    failures += 1;
                }
                Step::Chosen(claim) => {
                    let account = proposals::account_of(&decode(&claim.record, &claim.additions)?)?;
                    return contested::create_recorded(&self.runtime, &account)
                        .await
                        .map(drop);
                }
                Step::Taken(voter, claim) => {
                    let record = decode(&claim.record, &claim.additions)?;
                    return self.merge(&record, voter).await;
                }
                Step::Free => return Ok(()),
            }
        }
    }

    /// Sends the current request. This data centre votes first, so that it knows every claim that it has sent
    /// out.
    #[crate::boxed]
    async fn poll_voters(
        &self,
        data_centers: &DataCenters,
        id: &AccountId,
        proposal: &mut Proposal,
    ) -> Result<Step, Report> {
        let own = data_centers.number();
        let request = proposal.request().clone();
        let reply = self.vote(id, &request).await?;
        if let Some(step) = proposal.handle(own, &request, Some(reply)) {
            return Ok(step);
        }
        let mut calls = FuturesUnordered::new();
        for voter in proposal.voters().into_iter().filter(|voter| *voter != own) {
            let call = request_vote(data_centers, voter, id, &request);
            calls.push(async move { (voter, call.await) });
        }
        while let Some((voter, reply)) = calls.next().await {
            if let Some(step) = proposal.handle(voter, &request, reply) {
                return Ok(step);
            }
        }
        Ok(Step::NoQuorum)
    }

    /// Casts this data centre's vote. One that is catching up may have lost accounts, and abstains.
    #[crate::boxed]
    pub async fn vote(&self, id: &AccountId, request: &Request) -> Result<Reply, Report> {
        let databases = &self.runtime.databases;
        let is_active = self
            .runtime
            .data_centers
            .as_deref()
            .is_some_and(DataCenters::admits_clients);
        if !is_active {
            return Err(no_majority("the data centre is catching up"));
        }
        // A rewind may have lost this data centre's vote, which was the only one that two majorities shared.
        if matches!(request, Request::Prepare(_))
            && !databases.trusts_absence()
            && databases.account_record(id).await?.is_none()
        {
            let fetched = self.exists_elsewhere(id).await;
            fetched.map_err(|report| {
                no_majority(&format!("a rewind is unconfirmed, and {}", report.observed()))
            })?;
        }
        databases.vote(id, request).await
    }
}

/// Returns `None` if the call fails.
#[crate::boxed]
async fn request_vote(
    data_centers: &DataCenters,
    voter: DataCenterNumber,
    id: &AccountId,
    request: &Request,
) -> Option<Reply> {
    let mut client = registrar::client(data_centers.channel(voter)?);
    let request = VoteRequest {
        account: id.as_str().to_owned(),
        request: request.encode().into(),
    };
    let response = client.vote(request).await;
    let response = response.inspect_err(|status| tracing::debug!(%status, "a data centre has not voted"));
    Reply::decode(&response.ok()?.into_inner().reply)
}
