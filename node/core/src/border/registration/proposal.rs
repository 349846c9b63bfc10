//! One attempt to decide an account ID: the proposer of Paxos.

use std::collections::BTreeSet;

use super::{Ballot, Claim, Quorum, Reply, Request};
use crate::id::DataCenterNumber;

/// What the caller of a [`Proposal`] does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Send the new [`Proposal::request`] to all voters.
    Send,
    /// Another proposal has interfered. Send the new request after a random delay.
    Retry,
    /// Too few voters have responded. The new request may be sent later.
    NoQuorum,
    /// Store this account. It may be that of another proposal.
    Chosen(Claim),
    /// Merge this account, which a voter already has.
    Taken(DataCenterNumber, Claim),
    /// The ID has no owner, and the proposal has no claim of its own.
    Free,
}

/// Collects the replies to one request after another.
#[derive(Debug)]
pub struct Proposal {
    quorum: Quorum,
    wanted: Option<Claim>,
    request: Request,
    granted: BTreeSet<DataCenterNumber>,
    /// The voters that have granted the request or still may.
    possible: BTreeSet<DataCenterNumber>,
    /// The claim with the highest ballot in the promises. It may have been chosen, so it replaces `wanted`.
    earlier: Option<(Ballot, Claim)>,
}

impl Proposal {
    /// Without `wanted`, the proposal only completes an earlier one. `nonce` must be random.
    #[must_use]
    pub fn new(quorum: Quorum, wanted: Option<Claim>, nonce: u64) -> Self {
        Self {
            request: Request::Prepare(Ballot {
                generation: quorum.generation(),
                round: 1,
                nonce,
            }),
            granted: BTreeSet::new(),
            possible: quorum.voters(),
            earlier: None,
            quorum,
            wanted,
        }
    }

    /// Returns the current request.
    #[must_use]
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// Returns the recipients of every request, including this data centre.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<DataCenterNumber> {
        self.quorum.voters()
    }

    /// Takes a voter's reply to `request`, or `None` if the call has failed. Returns `None` while more
    /// replies are needed.
    pub fn handle(
        &mut self,
        voter: DataCenterNumber,
        request: &Request,
        reply: Option<Reply>,
    ) -> Option<Step> {
        if *request != self.request {
            return None;
        }
        match reply {
            None => {
                self.possible.remove(&voter);
                if self.quorum.is_met_by(&self.possible) {
                    return None;
                }
                self.restart_above(self.ballot());
                return Some(Step::NoQuorum);
            }
            Some(Reply::Outranked(ballot)) => {
                self.restart_above(ballot);
                return Some(Step::Retry);
            }
            Some(Reply::Taken(account)) => return Some(Step::Taken(voter, account)),
            Some(Reply::Promised(accepted)) => {
                let claims = self.earlier.take().into_iter().chain(accepted);
                self.earlier = claims.max_by_key(|(ballot, _)| *ballot);
            }
            Some(Reply::Accepted) => {}
        }
        self.granted.insert(voter);
        self.quorum.is_met_by(&self.granted).then(|| self.advance())
    }

    fn advance(&mut self) -> Step {
        if let Request::Accept(_, claim) = &self.request {
            return Step::Chosen(claim.clone());
        }
        let earlier = self.earlier.take().map(|(_, claim)| claim);
        let Some(claim) = earlier.or_else(|| self.wanted.clone()) else {
            return Step::Free;
        };
        self.begin(Request::Accept(self.ballot(), claim));
        Step::Send
    }

    fn ballot(&self) -> Ballot {
        let (Request::Prepare(ballot) | Request::Accept(ballot, _)) = &self.request;
        *ballot
    }

    fn restart_above(&mut self, other: Ballot) {
        let own = self.ballot();
        let round = own.round.max(other.round).saturating_add(1);
        self.begin(Request::Prepare(Ballot { round, ..own }));
    }

    fn begin(&mut self, request: Request) {
        self.request = request;
        self.granted.clear();
        self.possible = self.quorum.voters();
        self.earlier = None;
    }
}
