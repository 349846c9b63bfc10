//! The end of hosting: an orderly move, the deletion of the owner, and the erasure that follows either or a
//! forced move.

use super::{Attempt, EXPIRY_MS, Followers, Retry};
use crate::federation::states;
use crate::federation::sweep::{Compared, compare};
use bytes::Bytes;
use std::time::Duration;
use tim_core::conversation::{EventRef, SentMessages};
use tim_federation::{ClusterId, Scope};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_peer::shipments::{encode_heads, encode_name};
use tim_proto::federation::v1::events_client::EventsClient;
use tim_proto::federation::v1::sync_account_response::State;
use tim_proto::federation::v1::{CompareRequest, Comparison};
use tim_store::Host;
use tim_store::HostingState::{Copying, Erasing, Leaving};
use tim_store::hosting_task::{Kind, Work};

/// The time for operations and events that were accepted just before a change of state to commit, in
/// milliseconds.
const SETTLE_MS: i64 = 2_000;
/// How long a move waits for the other host to finish copying, in milliseconds. That host may be waiting for
/// a third cluster.
const COPYING_WAIT_MS: i64 = 60_000;
/// How long the deletion of an owner waits for the other host to copy its attachments, in milliseconds: a
/// day.
const DELETION_WAIT_MS: i64 = 24 * 3_600_000;
/// One attempt asks the other host for the events this often, and this many times.
const ARRIVAL_POLL: Duration = Duration::from_millis(200);
const ARRIVAL_POLLS: u32 = 10;

impl Attempt<'_> {
    /// Plans the handover of each conversation. Once all are done and the other host has the address's files,
    /// gives `record` to that host and then stores it here.
    #[crate::boxed]
    pub(super) async fn leave(&self, record: &Bytes, is_planned: bool) -> Followers {
        let service = &self.federation.service;
        let network = &self.federation.network;
        let Some(host) = self.host_in(&[Leaving]).await? else {
            return Ok(Vec::new());
        };
        let signed = network.verify(record)?;
        let other = service
            .addresses
            .other_host(&host)
            .filter(|other| signed.hosts == [*other]);
        let Some(other) = other.filter(|_| signed.supersedes(Some(&host.record))) else {
            return self.stay().await;
        };
        if !is_planned && self.age_ms < SETTLE_MS {
            return Err("accepted operations may still commit".into());
        }
        self.after(&[Kind::Handover]).await?;
        match self.sync_with(&host, other, false).await?.state {
            State::Active => {}
            State::Copying if self.age_ms > COPYING_WAIT_MS => {}
            state => return Err(format!("the other host's state is {state:?}").into()),
        }
        if !is_planned {
            self.restart_offers(other, false).await?;
            let record = record.clone();
            let is_planned = true;
            let handovers = service
                .addresses
                .scopes_of(&self.address)
                .await?
                .into_iter()
                .map(Work::Handover);
            return Ok(handovers.chain([Work::Leave { record, is_planned }]).collect());
        }
        if self
            .final_tally(other)
            .await?
            .is_none_or(|tally| tally.copied < tally.files)
        {
            return Err("the other host lacks attachments".into());
        }
        network.announce(other, std::slice::from_ref(&signed)).await?;
        network.learn(&signed).await?;
        Ok(Vec::new())
    }

    /// Cancels a move that a newer record has overtaken, unless the owner is being deleted.
    async fn stay(&self) -> Followers {
        let service = &self.federation.service;
        if !service
            .addresses
            .has_task(self.address, &[Kind::Close, Kind::Withdraw, Kind::Erase])
            .await?
        {
            service
                .addresses
                .change_hosting_state(&self.address, Leaving, Copying)
                .await?;
        }
        Ok(vec![Work::Activate])
    }

    /// Finishes when the other host has the conversation's events, and the address's cursors and member state
    /// in it.
    #[crate::boxed]
    pub(super) async fn hand_over(&self, scope: Scope) -> Followers {
        let federation = self.federation;
        let conversation = self.conversation(scope);
        let databases = &federation.runtime.databases;
        let host = self.host_in(&[Leaving]).await?;
        let other = host
            .as_ref()
            .and_then(|host| federation.service.addresses.other_host(host));
        let log = databases.signed_logs(&[conversation.id()]).await?.pop().flatten();
        let (Some(host), Some(other), Some(log)) = (host, other, log) else {
            return Ok(Vec::new());
        };
        match compare(federation, other, &[conversation], false).await?.pop() {
            Some(Compared::Done { is_shared: true, .. }) => {}
            Some(Compared::Done { .. }) => self.await_receipt(&host, other, scope, &log.heads).await?,
            refused => {
                let holders = databases.holders(&[conversation]).await?;
                let mut members = holders.iter().flat_map(tim_federation::Holders::members);
                // No cluster accepts a room for an address that has left it.
                if matches!(refused, Some(Compared::Refused))
                    && !members.any(|one| one.address == self.address)
                {
                    return Ok(Vec::new());
                }
                databases.offer(&[conversation.id()], Some(other)).await?;
                return Err("the other host does not hold the conversation yet".into());
            }
        }
        if states::push(federation, other, &self.address, &conversation.id()).await? {
            Ok(Vec::new())
        } else {
            Err("a cursor refers to events that the other host lacks".into())
        }
    }

    /// Waits until the other host has the conversation's events. The heads are fixed, so that the handover
    /// completes even while contacts keep writing.
    async fn await_receipt(
        &self,
        host: &Host,
        other: ClusterId,
        scope: Scope,
        heads: &[EventRef],
    ) -> Result<(), Retry> {
        let comparison = Comparison {
            conversation: Some(encode_name(self.conversation(scope))),
            heads: encode_heads(heads),
            records: vec![host.record.bytes().clone()],
            wants_records: false,
        };
        for _ in 0..ARRIVAL_POLLS {
            tokio::time::sleep(ARRIVAL_POLL).await;
            let channel = self.federation.network.channel(other).await?;
            let mut client = EventsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let comparisons = vec![comparison.clone()];
            let response = client.compare(CompareRequest { comparisons }).await?.into_inner();
            if response.results.first().is_some_and(|result| result.has_heads) {
                return Ok(());
            }
        }
        Err("the other host lacks events".into())
    }

    /// The last host with an account for the user withdraws the address from its conversations. Otherwise it
    /// hands them over to the other host.
    #[crate::boxed]
    pub(super) async fn close(&self, sent: SentMessages) -> Followers {
        let service = &self.federation.service;
        service.addresses.log_out_address(&self.address).await?;
        let Some(host) = self.host_in(&[Leaving]).await? else {
            return Ok(vec![Work::Erase]);
        };
        let is_last = match service
            .addresses
            .other_host(&host)
            .filter(|_| host.standby().is_none())
        {
            None => true,
            Some(other) => match self.sync_with(&host, other, false).await {
                Ok(synced) => synced.state == State::None,
                Err(_) if self.age_ms > EXPIRY_MS => false,
                Err(retry) => return Err(retry),
            },
        };
        let scopes = service.addresses.scopes_of(&self.address).await?.into_iter();
        let mut work: Vec<Work> = if is_last {
            scopes.map(|scope| Work::Withdraw(scope, sent)).collect()
        } else {
            scopes.map(Work::Handover).collect()
        };
        work.push(Work::Erase);
        Ok(work)
    }

    #[crate::boxed]
    pub(super) async fn withdraw(&self, scope: Scope, sent: SentMessages) -> Followers {
        let Some(host) = self.host_in(&[Leaving]).await? else {
            return Ok(Vec::new());
        };
        self.federation
            .service
            .addresses
            .withdraw(&host, scope, sent)
            .await?;
        let databases = &self.federation.runtime.databases;
        if databases
            .owed_peers(&self.conversation(scope).id())
            .await?
            .is_empty()
        {
            Ok(Vec::new())
        } else {
            Err("events are owed".into())
        }
    }

    /// Follows a record that has dropped a guest, or has named this cluster again. While the record has the
    /// same home and another standby, the copy stays until that standby has one, or for [`EXPIRY_MS`].
    #[crate::boxed]
    pub(super) async fn retire(&self) -> Followers {
        let addresses = &self.federation.service.addresses;
        let host = self.federation.runtime.databases.host(&self.address).await?;
        let home = host.as_ref().and_then(Host::guest).map(|guest| guest.issuer);
        let Some((host, home)) = host.zip(home) else {
            return Ok(Vec::new());
        };
        if addresses.hosting_state(&host).is_some() {
            addresses.reinstate_guest(self.address).await?;
            return Ok(Vec::new());
        }
        let hosts = &host.record.hosts;
        if hosts.len() > 1 && hosts.contains(&home) && self.age_ms <= EXPIRY_MS {
            if !host.is_retired() {
                addresses.retire_guest(self.address).await?;
            }
            if self.home_awaits_standby(&host, home).await? {
                return Err("the new standby is copying the address".into());
            }
        }
        addresses.erase_dropped_guest(self.address).await?;
        Ok(Vec::new())
    }

    #[crate::boxed]
    pub(super) async fn erase(&self) -> Followers {
        if self.age_ms <= EXPIRY_MS {
            self.after(&[Kind::Withdraw, Kind::Handover]).await?;
        }
        let service = &self.federation.service;
        // While this cluster accepts events for the address, a contact's host refills each conversation that
        // is erased.
        if let Some(host) = self.host_in(&[Leaving]).await? {
            if self.age_ms <= EXPIRY_MS {
                self.release_standby(&host).await?;
            }
            // The deletion of an account waits for its files only while they can be copied.
            if let Some(other) = service
                .addresses
                .other_host(&host)
                .filter(|_| self.age_ms <= DELETION_WAIT_MS && host.standby().is_none())
            {
                let tally = self.final_tally(other).await?;
                if tally.is_none_or(|tally| tally.copied < tally.files && tally.stalled.is_none()) {
                    return Err("the other host is copying attachments".into());
                }
            }
            service
                .addresses
                .change_hosting_state(&self.address, Leaving, Erasing)
                .await?;
            tokio::time::sleep(Duration::from_millis(SETTLE_MS.unsigned_abs())).await;
        } else if self.age_ms < SETTLE_MS {
            let host = self.federation.runtime.databases.host(&self.address).await?;
            if host
                .and_then(|host| host.hosting)
                .is_some_and(|hosting| hosting.state == Erasing)
            {
                return Err("accepted events may still commit".into());
            }
        }
        if !service.addresses.erase_address(self.address).await? {
            return Err("a repartition is copying a slot range, or a rewind is unconfirmed".into());
        }
        service.attachments.sweep_departed(self.address).await;
        self.federation.network.unpublish(&self.address);
        tracing::info!("this cluster no longer hosts an address");
        Ok(Vec::new())
    }
}
