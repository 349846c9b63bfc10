//! Builds the features, and gives each its dependencies.

use crate::access::AccessControl;
use crate::account_index::AccountIndex;
use crate::accounts::Accounts;
use crate::attachments::Attachments;
use crate::audience_cache::AudienceCache;
use crate::content::edit::merge_stored_edit;
use crate::content::mentions::mentioned_by;
use crate::default_rooms::DefaultRooms;
use crate::events::Events;
use crate::history::History;
use crate::import::Importer;
use crate::limits::budget::Budgets;
use crate::limits::ceiling::sums::SumService;
use crate::limits::ceiling::{self, Ceiling};
use crate::limits::throttle::Throttle;
use crate::lists::Lists;
use crate::mailboxes::Mailboxes;
use crate::network::Addresses;
use crate::outgoing::signing::{self, Secret};
use crate::presence::Presence;
use crate::push::Push;
use crate::search::Search;
use crate::send::SendPath;
use crate::send::reactions::plain_text;
use crate::streamed::Streams;
use crate::tenants::Tenants;
use std::sync::Arc;
use tim_node_network::Network;
use tim_node_runtime::Runtime;
use tim_node_runtime::log_limit::LogLimit;
use tim_proto::peer::v1::ceilings_server::CeilingsServer;

/// The entry point for adapters. A feature with state is a field. Stateless operations that combine features
/// are methods.
#[derive(Debug)]
pub struct Service {
    pub runtime: Arc<Runtime>,
    pub accounts: Arc<Accounts>,
    pub attachments: Arc<Attachments>,
    pub budgets: Arc<Budgets>,
    pub tenants: Arc<Tenants>,
    pub access: Arc<AccessControl>,
    pub addresses: Arc<Addresses>,
    pub send_path: Arc<SendPath>,
    pub streams: Arc<Streams>,
    pub importer: Importer,
    pub account_index: Arc<AccountIndex>,
    pub default_rooms: Arc<DefaultRooms>,
    pub history: History,
    pub(crate) audience_cache: AudienceCache,
    pub lists: Arc<Lists>,
    pub search: Search,
    pub presence: Presence,
    pub events: Events,
    pub push: Arc<Push>,
    /// Present with the section `[federation]`.
    pub network: Option<Arc<Network>>,
    pub throttle: Arc<Throttle>,
    pub(crate) turn_failures: LogLimit,
    /// `None` without TURN servers.
    pub(crate) turn_secret: Option<Secret>,
    pub mailboxes: Arc<Mailboxes>,
}

impl Service {
    pub fn new(runtime: Arc<Runtime>, accounts: Accounts, push: Push, network: Option<Arc<Network>>) -> Self {
        runtime.databases.store().merge_edits_with(merge_stored_edit);
        runtime.databases.store().count_reactions_with(plain_text);
        runtime.databases.store().find_mentions_with(mentioned_by);
        let tenants = Arc::new(Tenants::new(&runtime));
        let accounts = Arc::new(accounts);
        let access = Arc::new(AccessControl::new(&runtime, &accounts));
        let addresses = Arc::new(Addresses::new(&runtime, &accounts, &access, network.clone()));
        let attachments = Arc::new(Attachments::new(Arc::clone(&runtime)));
        let budgets = Arc::new(Budgets::new(Arc::clone(&runtime)));
        let send_path = Arc::new(SendPath::new(
            &runtime,
            &accounts,
            &access,
            &addresses,
            &attachments,
            &budgets,
            &tenants,
        ));
        let lists = Arc::new(Lists::new(&runtime, &accounts, &access));
        let calls = &runtime.config.calls;
        let turn_secret = (!calls.turn_urls.is_empty())
            .then(|| signing::watch(&runtime.health, "calls.turn_secret_file", &calls.turn_secret_file));
        Self {
            streams: Arc::new(Streams::new(&runtime, &accounts, &access, &send_path)),
            importer: Importer::new(&runtime, &accounts, &attachments),
            account_index: Arc::new(AccountIndex::new(&runtime, &accounts, &access)),
            default_rooms: Arc::new(DefaultRooms::new(&runtime, &send_path)),
            history: History::new(&runtime, &accounts, &access),
            audience_cache: AudienceCache::default(),
            search: Search::new(&runtime, &access, &lists),
            presence: Presence::new(&runtime, &accounts, &access, &addresses, &send_path),
            events: Events::new(&runtime, &access, &addresses, &send_path.audiences),
            push: Arc::new(push.in_network(network.clone())),
            throttle: Arc::new(Throttle::new(&runtime.config)),
            network,
            mailboxes: Arc::new(Mailboxes::new(Arc::clone(&runtime))),
            tenants,
            accounts,
            access,
            addresses,
            attachments,
            budgets,
            send_path,
            lists,
            runtime,
            turn_secret,
            turn_failures: LogLimit::default(),
        }
    }

    /// Measures the total size of attachments and of mailboxes, if they have a limit. Never returns.
    #[crate::boxed]
    pub async fn measure_ceilings(self: Arc<Self>) {
        ceiling::run(&self.runtime, self.ceilings()).await;
    }

    /// Returns the service of the peer listener that sums the pools for other nodes.
    pub fn ceilings_service(&self) -> CeilingsServer<SumService> {
        CeilingsServer::new(SumService {
            runtime: Arc::clone(&self.runtime),
            ceilings: self.ceilings(),
        })
    }

    fn ceilings(&self) -> Vec<Arc<Ceiling>> {
        vec![
            Arc::clone(&self.attachments.ceiling),
            Arc::clone(&self.mailboxes.ceiling),
        ]
    }
}
