//! Partners: what each offers this cluster, and what this cluster offers it.

mod standing;

use crate::links::{CONNECT_TIMEOUT, records};
use crate::{Error, Network};
use futures::FutureExt as _;
use futures::future::join_all;
use standing::{Standing, TOO_OLD, supported};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::FederationPartner;
use tim_core::backoff::Backoff;
use tim_federation::ClusterId;
use tim_node_runtime::clock;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tim_proto::federation::v1::{PartnershipReply, PartnershipRequest, StandbyCapabilities};
use tim_status::Partner;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tonic::Code;

/// The pause between two rounds. It is the longest one once every partner has responded.
const BACKOFF: Backoff = Backoff::from_millis(250, 15_000);
/// A shorter problem is not reported, because two partners rarely start or reload at the same moment.
pub(crate) const GRACE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct State {
    pub(crate) standings: watch::Sender<BTreeMap<ClusterId, Standing>>,
    pub(crate) wake: Notify,
    push_apps: OnceLock<Vec<String>>,
}

/// The result of this node's calls to a partner.
#[derive(Debug, Clone, Copy)]
pub struct PartnerContact {
    /// Whether the last call has failed.
    pub has_failed: bool,
    /// When the last successful call ended, in Unix milliseconds, or 0.
    pub responded_ms: i64,
    pub rewind_epoch: u64,
}

/// The memory of the task that calls the partners.
#[derive(Default)]
struct Rounds {
    listed: Vec<(ClusterId, FederationPartner)>,
    /// The partners that have responded since the list changed.
    notified: BTreeSet<ClusterId>,
    failing_since: BTreeMap<ClusterId, Instant>,
    count: u32,
}

impl Network {
    /// Returns how many addresses this cluster hosts for a partner at most, or `None` for another cluster.
    pub fn guest_limit(&self, cluster: ClusterId) -> Option<usize> {
        Some(self.settings().partner(cluster)?.addresses_max as usize)
    }

    /// Returns the partners that accept another address, those that respond first.
    pub fn offered_partners(&self) -> Vec<ClusterId> {
        let listed = self.settings();
        let listed = listed.partners.iter().map(|(id, _)| *id);
        let mut offered =
            Vec::from_iter(listed.filter(|id| self.permits(*id) && self.standing(*id).accepts_addresses()));
        offered.sort_by_key(|id| self.standing(*id).failure.is_some());
        offered
    }

    /// Returns the URLs to which clients may fail over.
    pub fn partner_urls(&self) -> Vec<String> {
        let standings = self.partners.standings.borrow();
        standings
            .values()
            .filter_map(|standing| standing.client_url.clone())
            .collect()
    }

    /// Returns whether either side does not list the other, or `None` if the partner has not responded yet.
    pub fn has_partnership_ended(&self, cluster: ClusterId) -> Option<bool> {
        match self.settings().partner(cluster) {
            None => Some(true),
            Some(_) => Some(!self.standing(cluster).offer?.is_partner),
        }
    }

    /// Returns whether a partner has reported that its disk quota for this cluster is used up.
    pub fn is_partner_storage_full(&self, cluster: ClusterId) -> bool {
        self.standing(cluster)
            .offer
            .is_some_and(|offer| offer.is_storage_full)
    }

    /// Returns how the last call to a partner has ended, or `None` for another cluster.
    pub fn partner_contact(&self, cluster: ClusterId) -> Option<PartnerContact> {
        self.settings().partner(cluster)?;
        let standing = self.standing(cluster);
        Some(PartnerContact {
            has_failed: standing.failure.is_some(),
            responded_ms: standing.responded_ms,
            rewind_epoch: standing.offer.map_or(0, |offer| offer.rewind_epoch),
        })
    }

    /// Returns a number that changes when a partner has lost data, or has changed what it can do for guests.
    pub fn partner_changes(&self) -> u64 {
        let standings = self.partners.standings.borrow();
        standings.values().map(|standing| standing.changes).sum()
    }

    /// Sets the apps that this cluster can notify. Only the first call counts.
    pub fn offer_push_apps(&self, apps: Vec<String>) {
        self.partners.push_apps.get_or_init(|| apps);
    }

    /// Returns the apps that a partner can notify, or `None` unless it does so for its guests.
    pub fn partner_push_apps(&self, cluster: ClusterId) -> Option<Vec<String>> {
        Some(self.standing(cluster).offer?.capabilities?.push_apps)
    }

    fn capabilities(&self) -> StandbyCapabilities {
        let files = Some(&self.runtime.config.attachments).filter(|files| files.is_enabled());
        StandbyCapabilities {
            file_bytes_max: files.map_or(0, |files| files.file_bytes_max),
            quota_bytes: files.map_or(0, |files| files.quota_bytes),
            push_apps: self.partners.push_apps.get().cloned().unwrap_or_default(),
        }
    }

    /// Returns what this cluster offers a caller.
    #[crate::boxed]
    pub async fn offer_to(&self, caller: ClusterId, has_changed: bool) -> Result<PartnershipReply, Error> {
        let settings = self.settings();
        let Some(partner) = settings.partner(caller) else {
            return Ok(PartnershipReply::default());
        };
        if has_changed {
            self.partners.wake.notify_one();
        }
        let databases = &self.runtime.databases;
        let addresses = databases.count_guests(&caller).await?;
        let record = self.own_record().filter(|_| partner.relay_port != 0);
        // The relay runs beside the directory.
        let relay = record.and_then(|own| {
            Some(format!(
                "{}:{}",
                own.directory.rsplit_once(':')?.0,
                partner.relay_port
            ))
        });
        Ok(PartnershipReply {
            is_partner: true,
            addresses: addresses.try_into().unwrap_or(u32::MAX),
            addresses_max: partner.addresses_max,
            is_storage_full: databases.remote_storage.is_full_for(caller),
            has_client_url: self.client_url().is_some(),
            relay: relay.unwrap_or_default(),
            limits_outages: true,
            rewind_epoch: databases.rewind_epoch(),
            capabilities: Some(self.capabilities()),
        })
    }

    pub(crate) fn standing(&self, cluster: ClusterId) -> Standing {
        self.partners
            .standings
            .borrow()
            .get(&cluster)
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the cause and the remedy of a partner's problem.
    fn problem(&self, standing: &Standing, partner: &FederationPartner) -> Option<String> {
        let problem = standing.problem(partner.addresses_max);
        problem.or_else(|| standing.losses(&self.capabilities()))
    }

    pub(crate) fn partner_statuses(&self) -> Vec<Partner> {
        let status = |(id, partner): &(ClusterId, FederationPartner)| {
            let standing = self.standing(*id);
            Partner {
                id: id.to_string(),
                state: standing.state().name().to_owned(),
                problem: self.problem(&standing, partner),
                addresses: standing.offer.map_or(0, |offer| offer.addresses.into()),
                guests: standing.guests,
            }
        };
        self.settings().partners.iter().map(status).collect()
    }

    /// Calls every partner periodically, and when either side's settings change. Never returns.
    #[crate::boxed]
    pub(crate) async fn follow_partners(&self) {
        Periodic::new(&self.runtime.health, "federation partners", BACKOFF.max)
            .woken_by(&self.partners.wake)
            .pause_min(BACKOFF.min)
            .run_with(Rounds::default(), |rounds, task| self.call_partners(rounds, task))
            .await;
    }

    #[crate::boxed]
    async fn call_partners(&self, rounds: &mut Rounds, task: &mut Periodic<'_>) -> Result<(), Report> {
        let settings = self.settings();
        if rounds.listed != settings.partners {
            let earlier = std::mem::replace(&mut rounds.listed, settings.partners.clone());
            rounds.notified.clear();
            let removed = earlier.into_iter().map(|(id, _)| id);
            join_all(
                removed
                    .filter(|id| settings.partner(*id).is_none())
                    .map(|id| self.forget_partner(id)),
            )
            .await;
            rounds
                .failing_since
                .retain(|id, _| settings.partner(*id).is_some());
        }
        let calls = settings.partners.iter();
        let calls = calls.map(|(id, _)| self.update_standing(*id, !rounds.notified.contains(id)));
        let results = join_all(calls).await;
        for (id, partner) in &settings.partners {
            let standing = self.standing(*id);
            if standing.failure.is_none() {
                rounds.notified.insert(*id);
            }
            let problem = self.problem(&standing, partner);
            if problem.is_none() {
                rounds.failing_since.remove(id);
            }
            let is_lasting = |_: &String| {
                rounds
                    .failing_since
                    .entry(*id)
                    .or_insert_with(Instant::now)
                    .elapsed()
                    >= GRACE
            };
            let report = problem
                .filter(is_lasting)
                .map(|problem| Report::new(&causes::PARTNER_NOT_READY, format!("partner {id}: {problem}")));
            self.runtime
                .health
                .observe(Component::Partner(id.to_string()), Effect::Told, report);
        }
        let lacks_relay = |(id, partner): &(ClusterId, FederationPartner)| {
            partner.use_relay && self.standing(*id).relay().is_none()
        };
        let is_settled = rounds.failing_since.is_empty() && !settings.partners.iter().any(lacks_relay);
        rounds.count = if is_settled || task.was_woken() {
            0
        } else {
            rounds.count.saturating_add(1)
        };
        task.set_interval(if is_settled {
            BACKOFF.max
        } else {
            BACKOFF.delay(rounds.count)
        });
        results.into_iter().collect()
    }

    /// Notifies a former partner once. It would also notice in its next round.
    #[crate::boxed]
    async fn forget_partner(&self, cluster: ClusterId) {
        self.partners
            .standings
            .send_modify(|all| drop(all.remove(&cluster)));
        self.runtime
            .health
            .clear(&Component::Partner(cluster.to_string()));
        drop(self.request_offer(cluster, true).await);
    }

    #[crate::boxed]
    async fn update_standing(&self, cluster: ClusterId, has_changed: bool) -> Result<(), Report> {
        self.mark_known(cluster);
        let offer = self.request_offer(cluster, has_changed).await;
        let guests = self.runtime.databases.count_guests(&cluster).await;
        let record = self.stored_cluster(cluster).await.ok().flatten();
        self.partners.standings.send_modify(|all| {
            let standing = all.entry(cluster).or_default();
            standing.observe(offer, clock::wall_ms());
            standing.client_url = record
                .map(|record| record.client_url.clone())
                .or(standing.client_url.take());
            standing.guests = guests.as_ref().map_or(standing.guests, |count| *count as u64);
        });
        guests.map(drop)
    }

    async fn request_offer(&self, cluster: ClusterId, has_changed: bool) -> Result<PartnershipReply, String> {
        let channel = self.channel(cluster).await.map_err(|error| match error {
            Error::Unreachable { reason, .. } => format!("{reason}; check its ID, and that it runs"),
            other => other.to_string(),
        })?;
        let mut client = records(channel);
        let call = client.partnership(PartnershipRequest { has_changed }).boxed();
        match timeout(CONNECT_TIMEOUT, call).await {
            Ok(Ok(reply)) => supported(reply.into_inner()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => Err(TOO_OLD.to_owned()),
            Ok(Err(status)) => Err(format!("its call failed with status {:?}", status.code())),
            Err(_) => Err("its call timed out".to_owned()),
        }
    }
}
