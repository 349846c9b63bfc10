//! Calls to an address's other host.

use super::{Attempt, Done, Retry};
use crate::federation::Federation;
use std::time::Duration;
use tim_core::border::account::AccountRecord;
use tim_federation::{Address, ClusterId, Conversation, Scope};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_node_runtime::clock;
use tim_node_service::network::Addresses;
use tim_peer::shipments::{decode_name, encode_address, encode_name};
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_proto::federation::v1::sync_account_response::{Refusal, State};
use tim_proto::federation::v1::{RequestStatesRequest, SyncAccountRequest, SyncAccountResponse};
use tim_store::HostingState::{Active, Copying, Leaving};
use tim_store::{Host, StandbyState};
use tokio::time::timeout;
use tonic::transport::Channel;

/// The interval at which two hosts compare an account that has not changed, in milliseconds.
const SYNC_INTERVAL_MS: i64 = 3_600_000;
/// The syncs within `federation.standby_outage_seconds`. An outage can begin just before one is due.
const CONFIRMATIONS_PER_OUTAGE: i64 = 4;
/// A silent host must delay neither the checks at the providers nor the guests of a restored standby.
const SYNC_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a restored standby tries to reach a guest's home before it serves the guest, in milliseconds.
const HOME_DOWN_AFTER_MS: i64 = 10_000;

/// The other host's response to a sync.
pub(super) struct Synced {
    pub(super) state: State,
    /// Whether it is active, and refuses nothing.
    is_settled: bool,
    /// The address's conversations, if they were requested.
    pub(super) scopes: Vec<Scope>,
}

impl Attempt<'_> {
    /// Compares the address with its other host, and checks the logins behind its devices.
    #[crate::boxed]
    pub(super) async fn sync(&self) -> Result<Done, Retry> {
        let Federation { runtime, service, .. } = self.federation;
        let addresses = &service.addresses;
        // Before the row is read, so that a later rewind is not taken for compared.
        let epoch = runtime.databases.rewind_epoch();
        let host = self.host_in(&[Copying, Active, Leaving]).await?;
        let other = host.as_ref().and_then(|host| addresses.other_host(host));
        let Some((host, other)) = host.zip(other) else {
            return Ok(Done::Followers(Vec::new()));
        };
        let synced = self.sync_in_time(&host, other, false).await;
        if synced.is_ok() || self.age_ms >= HOME_DOWN_AFTER_MS {
            addresses.note_comparison(&host, epoch).await?;
        }
        let mut due_ms = clock::wall_ms() + self.sync_interval_ms(&host);
        if let Some(check_ms) = addresses.check_devices(&host, synced.is_ok()).await? {
            due_ms = due_ms.min(check_ms);
        }
        let followed = async { self.follow_sync(&host, other, synced?).await };
        match followed.await {
            Ok(()) => Ok(Done::RepeatAt(due_ms)),
            Err(retry) => Err(Retry {
                latest_ms: due_ms,
                ..retry
            }),
        }
    }

    /// [`Self::sync_with`] within [`SYNC_TIMEOUT`].
    #[crate::boxed]
    pub(super) async fn sync_in_time(
        &self,
        host: &Host,
        other: ClusterId,
        wants_conversations: bool,
    ) -> Result<Synced, Retry> {
        timeout(SYNC_TIMEOUT, self.sync_with(host, other, wants_conversations)).await?
    }

    /// Asks a dropped guest's home whether its new standby still lacks a complete copy.
    #[crate::boxed]
    pub(super) async fn home_awaits_standby(&self, host: &Host, home: ClusterId) -> Result<bool, Retry> {
        let request = SyncAccountRequest {
            record: host.record.bytes().clone(),
            ..SyncAccountRequest::default()
        };
        let mut client = client(self.federation, home).await?;
        let response = timeout(SYNC_TIMEOUT, client.sync_account(request)).await??;
        Ok(response.into_inner().awaits_standby)
    }

    fn sync_interval_ms(&self, host: &Host) -> i64 {
        let outage_ms = 1_000 * i64::from(self.federation.runtime.config.federation.standby_outage_seconds);
        if outage_ms == 0 || host.standby().is_none() {
            return SYNC_INTERVAL_MS;
        }
        SYNC_INTERVAL_MS.min(outage_ms / CONFIRMATIONS_PER_OUTAGE)
    }

    #[crate::boxed]
    async fn follow_sync(&self, host: &Host, other: ClusterId, synced: Synced) -> Result<(), Retry> {
        if host.standby().is_some() && synced.state == State::None {
            return Err("the standby does not host the address".into());
        }
        self.ensure_offers(other).await?;
        if host.standby().is_some() && !synced.is_settled {
            return Err(
                "the standby is copying the address, has a newer key, or is no longer a partner".into(),
            );
        }
        // A guest's last copy is never given up.
        if synced.state == State::Active {
            self.federation.service.addresses.follow_partnership(host).await?;
        }
        Ok(())
    }

    /// Makes the standby of a deleted user erase its copy.
    pub(super) async fn release_standby(&self, host: &Host) -> Result<(), Retry> {
        let Some(standby) = host.standby() else {
            return Ok(());
        };
        let mut request = self.sync_request(host, false).await?;
        request
            .standby
            .iter_mut()
            .for_each(|standby| standby.is_deleted = true);
        client(self.federation, standby.cluster)
            .await?
            .sync_account(request)
            .await?;
        Ok(())
    }

    async fn sync_request(
        &self,
        host: &Host,
        wants_conversations: bool,
    ) -> Result<SyncAccountRequest, Retry> {
        let addresses = &self.federation.service.addresses;
        let account = addresses.shared_account(&self.address).await?;
        let account = account.ok_or("the address has no account")?;
        let standby = addresses.confirmation(host).await?;
        Ok(SyncAccountRequest {
            record: host.record.bytes().clone(),
            account: account.encode().into(),
            key_history: account.encode_key_history().into(),
            wants_conversations,
            standby,
            is_guest: host.guest().is_some(),
            push: self.federation.service.push.delegation(host).await?,
        })
    }

    /// Merges the account with the other host's. It fails if that host has a newer record, which is stored
    /// first.
    pub(super) async fn sync_with(
        &self,
        host: &Host,
        other: ClusterId,
        wants_conversations: bool,
    ) -> Result<Synced, Retry> {
        let service = &self.federation.service;
        let network = &self.federation.network;
        let request = self.sync_request(host, wants_conversations).await?;
        let response = client(self.federation, other)
            .await?
            .sync_account(request)
            .await?
            .into_inner();
        if !response.record.is_empty() {
            let record = network.verify(&response.record)?;
            if record.address == self.address && network.learn(&record).await? {
                return Err("the other host has a newer record".into());
            }
        }
        if let Some(standby) = &response.standby {
            service.addresses.follow_home(host, other, standby).await?;
        }
        if host.standby().is_some() && response.newer_key_version > 0 {
            service
                .addresses
                .restore_revocation(&self.address, response.newer_key_version)
                .await?;
        }
        let state = standby_state(&response);
        // A standby that has copied the address again, or was restored, may lack files that it had.
        if let Some(known) = host.standby().filter(|_| state == Some(StandbyState::Active)) {
            let is_restored = known.epochs.standby != response.rewind_epoch;
            if known.state != StandbyState::Active || is_restored {
                self.restart_offers(other, false).await?;
            }
        }
        service
            .addresses
            .observe_other_host(host, other, (state, response.is_guest))
            .await?;
        service
            .addresses
            .note_standby_epoch(host, response.rewind_epoch)
            .await?;
        if !response.account.is_empty() {
            let theirs = AccountRecord::decode_with_key_history(&response.account, &response.key_history)?;
            service
                .addresses
                .merge_shared_account(&self.address, theirs)
                .await?;
        }
        let names = response.conversations.iter().take(Addresses::TRANSFERS_MAX);
        let scope = |conversation| match conversation {
            Conversation::Direct(one, peer) if one == self.address => Some(Scope::Direct(peer)),
            Conversation::Direct(peer, one) => (one == self.address).then_some(Scope::Direct(peer)),
            Conversation::Room(name) => Some(Scope::Room(name)),
        };
        Ok(Synced {
            state: response.state(),
            is_settled: response.state() == State::Active
                && response.refusal() == Refusal::None
                && response.newer_key_version == 0,
            scopes: names.filter_map(|name| scope(decode_name(Some(name))?)).collect(),
        })
    }
}

/// Returns `None` if the other host has an account for the address's user.
fn standby_state(response: &SyncAccountResponse) -> Option<StandbyState> {
    Some(match (response.state(), response.refusal()) {
        (State::None, Refusal::Full) => StandbyState::Full,
        (_, Refusal::NotPartner) => StandbyState::Ending,
        (State::None, _) => StandbyState::Copying,
        _ if !response.is_guest => return None,
        (State::Active, _) => StandbyState::Active,
        _ => StandbyState::Copying,
    })
}

/// Fetches the address's cursors and member state, so that its devices are not sent the history again.
pub(super) async fn request_states(
    federation: &Federation,
    other: ClusterId,
    address: &Address,
    conversation: Conversation,
) -> Result<(), Retry> {
    let request = RequestStatesRequest {
        address: encode_address(address),
        conversation: Some(encode_name(conversation)),
    };
    let response = client(federation, other).await?.request_states(request).await?;
    if response.into_inner().is_complete {
        Ok(())
    } else {
        Err("a cursor refers to events that have not arrived".into())
    }
}

pub(super) async fn client(
    federation: &Federation,
    other: ClusterId,
) -> Result<HostingClient<Channel>, Retry> {
    let channel = federation.network.channel(other).await?;
    Ok(HostingClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}
