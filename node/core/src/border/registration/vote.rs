//! One data centre's vote on one account ID: the acceptor of Paxos.

use serde::{Deserialize, Serialize};

/// Orders the attempts to decide an ID. The order of the fields is their precedence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ballot {
    /// That of the proposer's newest electorate, so that a delayed request of a replaced one outranks
    /// nothing.
    pub generation: u16,
    pub round: u32,
    /// A random number, which tells the proposers apart.
    pub nonce: u64,
}

/// An encoded [account](crate::border::account::AccountRecord). Its creation time and salted hash identify
/// the registration.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    pub record: Vec<u8>,
    pub additions: Vec<u8>,
}

impl std::fmt::Debug for Claim {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Claim").finish_non_exhaustive()
    }
}

/// A proposer's request to a voter. It may be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for a promise to refuse lower ballots.
    Prepare(Ballot),
    Accept(Ballot, Claim),
}

/// A voter's response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Includes the last claim that the voter has accepted.
    Promised(Option<(Ballot, Claim)>),
    Accepted,
    /// The voter has promised this higher ballot.
    Outranked(Ballot),
    /// The voter has this account or tombstone, which has replaced its vote.
    Taken(Claim),
}

/// A voter's state for an ID that has no account there. It is stored with postcard, so its fields are fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    promised: Ballot,
    accepted: Option<(Ballot, Claim)>,
}

impl Vote {
    /// Handles a request. The vote must be durable before the reply is sent.
    pub fn handle(&mut self, request: &Request) -> Reply {
        let (Request::Prepare(ballot) | Request::Accept(ballot, _)) = request;
        if *ballot < self.promised {
            return Reply::Outranked(self.promised);
        }
        self.promised = *ballot;
        match request {
            Request::Prepare(_) => Reply::Promised(self.accepted.clone()),
            Request::Accept(_, claim) => {
                self.accepted = Some((*ballot, claim.clone()));
                Reply::Accepted
            }
        }
    }

    /// Returns whether a claim was accepted, so that the account may exist elsewhere.
    #[must_use]
    pub fn is_claimed(&self) -> bool {
        self.accepted.is_some()
    }
}
