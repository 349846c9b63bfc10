//! Checks D6 without reading key epochs: content is stored only under a key that no removed member or device
//! holds.

use std::collections::BTreeSet;

use tim_core::conversation::{KeyOperation, Operation, RoomOperation, Submission};
use tim_core::id::{AccountId, ConversationId};

use super::{Checker, Fact, Story, Tag};
use crate::datacenters::database::SiteIndex;
use crate::datacenters::log::Log;

/// The readers known to a client when it distributed a session key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::datacenters) struct Readers {
    members: BTreeSet<AccountId>,
    /// One rekey for each removed device.
    rekeys: BTreeSet<Tag>,
}

impl Fact {
    fn is(&self, operation: KeyOperation) -> bool {
        self.operation.on_keys() == Some(operation)
    }
}

impl Story {
    fn readers(&self, log: &Log) -> Readers {
        let members = log.members.values().filter(|row| row.standing.is_member());
        let facts = log.witness.0.iter().map(|index| &self.facts[*index]);
        Readers {
            members: members.map(|row| row.account.clone()).collect(),
            rekeys: facts
                .filter(|fact| fact.is(KeyOperation::Rekey))
                .map(|fact| fact.tag)
                .collect(),
        }
    }

    /// Returns whether a membership changed at a data centre that did not know of the encryption yet.
    pub(super) fn has_plain_membership_change(&self) -> bool {
        let is_plain = |fact: &&Fact| {
            !fact
                .past
                .iter()
                .any(|index| self.facts[*index].is(KeyOperation::Encrypt))
        };
        self.facts.iter().filter(is_plain).any(|fact| {
            fact.operation != Operation::Room(RoomOperation::Create) && fact.changes_membership_of(&fact.peer)
        })
    }
}

impl Checker {
    /// Returns the readers that a client sees when it fetches a conversation's keys.
    pub(in crate::datacenters) fn readers(&mut self, conversation: ConversationId, log: &Log) -> Readers {
        self.stories.entry(conversation).or_default().readers(log)
    }

    /// Observes that a client has encrypted a submission.
    pub(in crate::datacenters) fn encrypted(&mut self, submission: &Submission, readers: Readers) {
        self.encrypted_for
            .extend(submission.client_id.map(|tag| (tag, readers)));
    }

    /// Observes that a data centre has stored a client's submission.
    pub(super) fn check_readers(&mut self, site: SiteIndex, log: &Log, submission: &Submission) {
        let Some(story) = self.stories.get(&submission.conversation) else {
            return;
        };
        let mut facts = log.witness.0.iter().map(|index| &story.facts[*index]);
        if !submission.operation.needs_key_epoch() || !facts.any(|fact| fact.is(KeyOperation::Encrypt)) {
            return;
        }
        let Some(then) = submission.client_id.and_then(|tag| self.encrypted_for.get(&tag)) else {
            return self.violate("D6", format!("{site} stored {submission:?} as plain text"));
        };
        let now = story.readers(log);
        let is_exempt = !self.rolled_back.is_empty() || story.has_plain_membership_change();
        if then.rekeys != now.rekeys || (then.members != now.members && !is_exempt) {
            self.violate(
                "D6",
                format!("{site} stored {submission:?} for {then:?} instead of {now:?}"),
            );
        }
    }
}
