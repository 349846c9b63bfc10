//! Guests: the addresses that this cluster hosts for a partner, without an account for their users.

use super::confirmation::{CredentialKey, Terms};
use crate::error::Error;
use crate::network::Addresses;
use tim_catalogue::{Report, node as causes};
use tim_core::conversation::{SentMessages, Submission};
use tim_federation::{Address, ClusterId, HostRecord, Payer, Signed};
use tim_node_network::HostChange;
use tim_node_runtime::clock;
use tim_proto::federation::v1::sync_account_response::Refusal;
use tim_store::hosting_task::Work;
use tim_store::{Confirmation, Guest, Host, Hosting, HostingState, Owner};

/// How long a guest stays after the end of the partnership, in milliseconds: 30 days.
const NOTICE_MS: i64 = 30 * 24 * 3_600_000;
/// What a signed event takes beside twice its body, for a reservation.
const EVENT_BYTES: u64 = 2 << 10;

impl Addresses {
    /// Handles a cluster's request to be the standby of an address. A guest gets the new credential key and
    /// terms, and an unknown address becomes a guest if the caller is a partner with room in its quota.
    #[crate::boxed]
    pub async fn host_guest(
        &self,
        caller: ClusterId,
        record: &Signed<HostRecord>,
        key: CredentialKey,
        terms: Terms,
    ) -> Result<Refusal, Report> {
        let Some(network) = self.network.as_ref() else {
            return Ok(Refusal::NotPartner);
        };
        let stored = self.runtime.databases.host(&record.address).await?;
        let newest = stored.as_ref().map(|host| &host.record);
        let newest = newest
            .filter(|newest| newest.supersedes(Some(record)))
            .unwrap_or(record);
        if !newest.hosts.contains(&caller) || !newest.hosts.contains(&network.id()) || caller == network.id()
        {
            return Ok(Refusal::None);
        }
        match stored.as_ref().filter(|host| host.hosting.is_some()) {
            Some(host) => {
                let Some(guest) = host.guest() else {
                    return Ok(Refusal::None);
                };
                self.adopt_key(host, caller, key).await?;
                self.change_confirmation(host, &|confirmation| terms.apply_to(confirmation))
                    .await?;
                let is_ending = network.has_partnership_ended(guest.sponsor) == Some(true);
                Ok(if is_ending {
                    Refusal::NotPartner
                } else {
                    Refusal::None
                })
            }
            None if self.missed_deletion(caller, record.address, key).await?.is_some() => Ok(Refusal::None),
            None => match network.guest_limit(caller) {
                Some(limit) => self.admit_guest(caller, newest, key, terms, limit).await,
                None => Ok(Refusal::NotPartner),
            },
        }
    }

    #[crate::boxed]
    async fn admit_guest(
        &self,
        sponsor: ClusterId,
        record: &Signed<HostRecord>,
        key: CredentialKey,
        terms: Terms,
        limit: usize,
    ) -> Result<Refusal, Report> {
        let databases = &self.runtime.databases;
        let address = record.address;
        if !databases.add_guest(&sponsor, address, limit).await? {
            return Ok(Refusal::Full);
        }
        databases.create_address_accounts(&[address]).await?;
        let mut confirmation = Confirmation {
            key_version: key.version,
            allows_key_login: key.allows_key_login,
            epoch: databases.rewind_epoch(),
            ..Confirmation::default()
        };
        terms.apply_to(&mut confirmation);
        let admit = |host: &mut Option<Host>| {
            if host
                .as_ref()
                .is_some_and(|host| host.hosting.is_some() || host.record.supersedes(Some(record)))
            {
                return Vec::new();
            }
            let guest = Guest {
                sponsor,
                issuer: sponsor,
                credential_key: key.bytes,
                ending_since_ms: None,
                confirmation,
            };
            *host = Some(Host {
                record: record.clone(),
                hosting: Some(Hosting {
                    owner: Owner::Partner(guest),
                    state: HostingState::Copying,
                    standby: None,
                }),
            });
            vec![Work::Join, Work::Activate]
        };
        let changed = databases.change_host_queuing(&address, &admit).await?;
        if changed
            .after
            .as_ref()
            .and_then(Host::guest)
            .is_none_or(|guest| guest.sponsor != sponsor)
        {
            databases.remove_guest(&sponsor, address).await?;
        }
        if let Some(network) = self.network.as_ref().filter(|_| changed.has_new_record()) {
            network.notify(HostChange {
                previous: changed.before.map(|host| host.record),
                record: record.clone(),
            });
        }
        Ok(Refusal::None)
    }

    /// Returns the lowest acceptable version if `key` dates from before the deletion of the address's owner.
    /// The home has then been restored, and must revoke the credentials that its backup has brought back.
    #[crate::boxed]
    pub async fn missed_deletion(
        &self,
        home: ClusterId,
        address: Address,
        key: CredentialKey,
    ) -> Result<Option<i64>, Report> {
        let lowest = self.runtime.databases.lowest_key_version(&home, &address).await?;
        Ok((key.version < lowest).then_some(lowest))
    }

    /// Erases a guest whose user the other host has deleted. `key` came with that notice.
    #[crate::boxed]
    pub async fn erase_guest(
        &self,
        address: Address,
        caller: ClusterId,
        key: CredentialKey,
    ) -> Result<(), Report> {
        let host = self.current_host(&address).await?;
        let Some(host) = host.filter(|host| host.guest().is_some() && self.other_host(host) == Some(caller))
        else {
            return Ok(());
        };
        // The deletion has raised the version, and no credential was issued afterwards.
        let databases = &self.runtime.databases;
        databases
            .raise_lowest_key_version(&caller, &address, key.version)
            .await?;
        self.adopt_key(&host, caller, key).await?;
        self.change_guest(address, &|_, state| {
            *state = HostingState::Erasing;
            vec![Work::Erase]
        })
        .await
    }

    /// Hands a guest back 30 days after its partnership has ended. Call it only while the address's other
    /// host is active. It ignores other addresses.
    #[crate::boxed]
    pub async fn follow_partnership(&self, host: &Host) -> Result<(), Report> {
        let (Some(network), Some(guest)) = (&self.network, host.guest()) else {
            return Ok(());
        };
        let Some(has_ended) = network.has_partnership_ended(guest.sponsor) else {
            return Ok(());
        };
        if !has_ended && guest.ending_since_ms.is_none() {
            return Ok(());
        }
        let now_ms = clock::wall_ms();
        self.change_guest(host.record.address, &|guest, state| {
            guest.ending_since_ms = has_ended.then(|| guest.ending_since_ms.unwrap_or(now_ms));
            let is_due = guest
                .ending_since_ms
                .is_some_and(|since_ms| now_ms - since_ms > NOTICE_MS);
            if !is_due || !matches!(state, HostingState::Copying | HostingState::Active) {
                return Vec::new();
            }
            *state = HostingState::Leaving;
            vec![Work::Close(SentMessages::Kept)]
        })
        .await
    }

    /// Charges what a guest sends here to its sponsor's disk quota. It ignores other addresses.
    #[crate::boxed]
    pub(in crate::network) async fn charge_guest(
        &self,
        host: &Host,
        submission: &mut Submission,
    ) -> Result<(), Error> {
        let Some(guest) = host.guest() else {
            return Ok(());
        };
        let databases = &self.runtime.databases;
        let payer = Payer::conversation(guest.sponsor, submission.conversation);
        let bytes = EVENT_BYTES + 2 * submission.body.len() as u64;
        match databases
            .reserve_remote(payer, bytes, submission.operation.needs_key_epoch())
            .await?
        {
            // It counts until the next measurement.
            Ok(reservation) => drop(reservation),
            Err(full) => {
                let report = databases.remote_storage.refusal(guest.sponsor, full);
                let detail = format!("{}; use your other host, or retry later", report.observed());
                return Err(Error::Unavailable(&causes::REMOTE_STORAGE_FULL, detail));
            }
        }
        tim_federation::mark_charged(submission, guest.sponsor);
        Ok(())
    }

    #[crate::boxed]
    pub(super) async fn change_guest(
        &self,
        address: Address,
        change: &(dyn Fn(&mut Guest, &mut HostingState) -> Vec<Work> + Send + Sync),
    ) -> Result<(), Report> {
        let change = |host: &mut Option<Host>| match host.as_mut().and_then(|host| host.hosting.as_mut()) {
            Some(Hosting {
                owner: Owner::Partner(guest),
                state,
                ..
            }) => change(guest, state),
            _ => Vec::new(),
        };
        self.runtime
            .databases
            .change_host_queuing(&address, &change)
            .await
            .map(drop)
    }
}
