//! Shared fixtures for the tests of this crate.

use std::sync::Arc;

use crate::conversation::{
    BatchResult, ConversationBatch, ConversationOutcome, ConversationState, Decision, Found, Relations,
    decide,
};
use crate::id::{AccountId, DataCenterNumber, Generation, NodeName, SessionId};
use crate::presence::ForeignSession;
use crate::view::{NodeInfo, View};

pub(crate) fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

pub(crate) fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

/// The location of a session in another data centre.
pub(crate) fn foreign() -> Option<Box<ForeignSession>> {
    Some(Box::new(ForeignSession {
        data_center: DataCenterNumber(2),
        node: node("far"),
        session: SessionId(99),
    }))
}

/// Returns a view of nodes without zones, each in its first generation.
pub(crate) fn view(names: &[&str]) -> Arc<View> {
    let info = |name: &&str| NodeInfo {
        name: node(name),
        zone: String::new(),
        boot_generation: Generation(1),
    };
    Arc::new(View::new(names.iter().map(info).collect()))
}

/// Returns a view that also has draining nodes.
pub(crate) fn view_with_leaving(names: &[&str], leaving: &[&str]) -> Arc<View> {
    let view = View::clone(&view(names));
    Arc::new(view.with_leaving(leaving.iter().map(|name| node(name))))
}

/// Returns what a database would commit if all accounts were friends.
pub(crate) fn commit(batches: &[ConversationBatch]) -> BatchResult {
    let outcomes = batches.iter().map(|batch| {
        let state = ConversationState {
            relations: Relations::FRIENDS,
            version: batch.expected_version,
            ..ConversationState::default()
        };
        match decide(&state, Found::default(), batch, 1) {
            Decision::Apply { verdicts, state, .. } => ConversationOutcome::Done {
                verdicts,
                version: state.version,
                cursors: Vec::new(),
            },
            Decision::Conflict { known } => ConversationOutcome::Conflict { known },
        }
    });
    BatchResult::Committed(outcomes.collect())
}
