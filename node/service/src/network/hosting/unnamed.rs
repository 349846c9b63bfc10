//! Conversations that an address had before a forced move, and that its device did not name.
//!
//! They must be copied like the named ones: an event of this cluster would make the former host's events void
//! here.

use crate::error::Error;
use crate::network::Addresses;
use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::Report;
use tim_federation::{Address, ClusterId, Scope};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_peer::shipments::encode_name;
use tim_proto::federation::v1::events_client::EventsClient;
use tim_proto::federation::v1::{CompareRequest, Comparison};
use tim_store::hosting_task::Work;
use tim_store::{Host, HostingState};

/// How long a first contact waits for the contact's hosts. It then proceeds without their response, and its
/// event stays queued for them.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// A request checks this often, and this many times, whether the copy has finished.
const COPY_POLL: Duration = Duration::from_millis(100);
const COPY_POLLS: u32 = 50;

impl Addresses {
    /// Runs before an operation that can begin a direct conversation. If only the contact's hosts have a log,
    /// it copies that.
    #[crate::boxed]
    pub(in crate::network) async fn copy_earlier_log(&self, host: &Host, peer: Address) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let scope = Scope::Direct(peer);
        let address = host.record.address;
        let own = self.require_network()?.id();
        let logs = databases.signed_logs(&[scope.conversation(address).id()]).await?;
        if logs.iter().any(Option::is_some) {
            return Ok(());
        }
        let contact = databases.host(&peer).await?;
        let mut clusters = contact
            .map(|contact| contact.record.hosts.clone())
            .unwrap_or_default();
        clusters.retain(|cluster| *cluster != own);
        let queries: Vec<_> = clusters
            .into_iter()
            .map(|cluster| self.has_log(cluster, host, scope))
            .collect();
        if !join_all(queries).await.contains(&true) {
            return Ok(());
        }
        self.copy_before_acting(address, scope).await?;
        let mut acts = Ok(());
        for _ in 0..COPY_POLLS {
            tokio::time::sleep(COPY_POLL).await;
            let current = databases.host(&address).await?;
            acts = self.acts_for(current.as_ref().unwrap_or(host), scope).await;
            if acts.is_ok() {
                break;
            }
        }
        acts
    }

    /// Stops acting for a hosted address in a conversation until its log is copied.
    #[crate::boxed]
    pub async fn copy_before_acting(&self, address: Address, scope: Scope) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let members = Vec::new();
        let copy = Work::Copy { scope, members };
        if !databases
            .find_hosting_tasks(&[copy.clone().of(address)])
            .await?
            .is_empty()
        {
            return Ok(());
        }
        let begin = |host: &mut Option<Host>| {
            let Some(hosting) = host.as_mut().and_then(|host| host.hosting.as_mut()) else {
                return Vec::new();
            };
            if hosting.state == HostingState::Active {
                hosting.state = HostingState::Copying;
            }
            vec![copy.clone(), Work::Activate]
        };
        databases.change_host_queuing(&address, &begin).await.map(drop)
    }

    /// Returns whether a cluster reports events in the conversation.
    async fn has_log(&self, cluster: ClusterId, host: &Host, scope: Scope) -> bool {
        let comparisons = vec![Comparison {
            conversation: Some(encode_name(scope.conversation(host.record.address))),
            records: vec![host.record.bytes().clone()],
            ..Comparison::default()
        }];
        let query = async {
            let channel = self.network.as_ref()?.channel(cluster).await.ok()?;
            let mut client = EventsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let response = client.compare(CompareRequest { comparisons }).await;
            response.ok()?.into_inner().results.pop()
        };
        let result = tokio::time::timeout(QUERY_TIMEOUT, Box::pin(query)).await;
        let Ok(Some(result)) = result else {
            tracing::debug!(%cluster, "cannot check whether a new conversation has an earlier log");
            return false;
        };
        !result.heads.is_empty()
    }
}
