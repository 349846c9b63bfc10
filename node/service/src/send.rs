//! The send path: authorises, limits and moderates a command, and commits it or relays it.

mod attachment;
pub(crate) mod audience;
pub(crate) mod backend;
mod friend_requests;
pub(crate) mod mention_rule;
mod messaging;
pub(crate) mod moderate;
pub(crate) mod once;
pub(crate) mod reactions;
pub(crate) mod rooms;
mod roster;
pub(crate) mod submit;
pub(crate) mod transient;
mod unsolicited;
mod watchers;

use crate::access::AccessControl;
use crate::accounts::Accounts;
use crate::attachments::Attachments;
use crate::limits::budget::Budgets;
use crate::limits::relationships::RelationshipRates;
use crate::network::Addresses;
use crate::send_hook::SendHook;
use crate::tenants::Tenants;
use crate::tenants::settings::PerTenant;
use audience::Audiences;
use friend_requests::OpenRequests;
use std::sync::Arc;
use tim_node_runtime::Runtime;

/// The entry point for commands, from adapters and from other features.
#[derive(Debug)]
pub struct SendPath {
    runtime: Arc<Runtime>,
    pub(crate) accounts: Arc<Accounts>,
    access: Arc<AccessControl>,
    addresses: Arc<Addresses>,
    attachments: Arc<Attachments>,
    budgets: Arc<Budgets>,
    tenants: Arc<Tenants>,
    send_hooks: PerTenant<Option<SendHook>>,
    /// Shared with typing events.
    pub(crate) audiences: Arc<Audiences>,
    open_requests: OpenRequests,
    listed_by_watchers: watchers::ListedRooms,
    relationship_rates: RelationshipRates,
}

impl SendPath {
    pub(crate) fn new(
        runtime: &Arc<Runtime>,
        accounts: &Arc<Accounts>,
        access: &Arc<AccessControl>,
        addresses: &Arc<Addresses>,
        attachments: &Arc<Attachments>,
        budgets: &Arc<Budgets>,
        tenants: &Arc<Tenants>,
    ) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            access: Arc::clone(access),
            addresses: Arc::clone(addresses),
            attachments: Arc::clone(attachments),
            budgets: Arc::clone(budgets),
            tenants: Arc::clone(tenants),
            send_hooks: SendHook::start_all(runtime),
            audiences: Arc::default(),
            open_requests: OpenRequests::default(),
            listed_by_watchers: watchers::listed_rooms(),
            relationship_rates: RelationshipRates::default(),
        }
    }
}
