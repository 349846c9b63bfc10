//! Runs this data centre's [`Handover`] whenever its member list has a new electorate, and reports its
//! standing to the others.

use super::nodes::Nodes;
use super::record::Record;
use super::{BorderLink, waiting};
use crate::datacenters::sweep;
use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::registration::{Change, Electorate, Handover, Message as _, Standing};
use tim_core::id::DataCenterNumber;
use tim_node_runtime::clock;
use tim_proto::border::v1::StandingRequest;
use tim_proto::border::v1::link_client::LinkClient;
use tim_store::owed::{OwedKind, OwedOrder, OwedQuery};
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

impl BorderLink {
    /// A job of the control group's leader. Never returns.
    #[crate::boxed]
    pub(super) async fn hand_over(&self) {
        let started = Instant::now();
        let now_ms = || u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut handover = Handover::default();
        let mut logged = Vec::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let electorates = self.data_centers().topology().electorates.clone();
            let wanted = self.wanted_electorate().await;
            let Some(wanted) = wanted.filter(|wanted| electorates.settled() != Some(wanted)) else {
                continue;
            };
            let start_ms = now_ms();
            let polls: Vec<_> = wanted
                .voters
                .iter()
                .map(|voter| self.standing_of(*voter))
                .collect();
            let standings = join_all(polls).await;
            self.log_obstacles(&wanted, &standings, &mut logged);
            let Some(change) = handover.handle(&electorates, &wanted, &standings, (start_ms, now_ms()))
            else {
                continue;
            };
            if change == Change::Adopt
                && !sweep::mark_accounts(&self.border.runtime, self.data_centers()).await
            {
                continue;
            }
            self.persist(|record| change.apply(&mut record.electorates, &wanted))
                .await;
        }
    }

    fn log_obstacles(&self, wanted: &Electorate, standings: &[Standing], logged: &mut Vec<String>) {
        let voters = wanted.voters.iter().zip(standings);
        let obstacles = voters.filter(|(_, standing)| standing.wanted.as_ref() != Some(wanted));
        let names: Vec<_> = obstacles
            .map(|(voter, _)| self.data_centers().name_of(*voter))
            .collect();
        if !names.is_empty() && names != *logged {
            tracing::info!(
                data_centers = names.join(", "),
                "the voters on new accounts change once these are reachable and active, set data_center.majority_registration and list the same members"
            );
        }
        *logged = names;
    }

    /// Returns whether a majority creates accounts, or is meant to. An adopted electorate binds, whatever the
    /// configuration says.
    pub(super) fn wants_majority(&self, record: &Record) -> bool {
        self.config.load().majority_registration || !record.electorates.is_empty()
    }

    /// Returns `None` while this data centre cannot vote.
    async fn wanted_electorate(&self) -> Option<Electorate> {
        let known = self.record.lock().await;
        let record = known.as_ref().filter(|record| self.wants_majority(record))?;
        record
            .electorate()
            .filter(|_| self.data_centers().admits_clients())
    }

    /// A voter that does not respond has the standing of one that cannot vote.
    #[crate::boxed]
    async fn standing_of(&self, voter: DataCenterNumber) -> Standing {
        let poll = async {
            if voter == self.data_centers().number() {
                return self.own_standing().await.ok();
            }
            let mut client = LinkClient::new(self.data_centers().channel(voter)?);
            let reply = client.standing(StandingRequest {}).await.ok()?;
            Standing::decode(&reply.into_inner().standing)
        };
        timeout(POLL_TIMEOUT, poll)
            .await
            .ok()
            .flatten()
            .unwrap_or_default()
    }

    #[crate::boxed]
    pub(super) async fn own_standing(&self) -> Result<Standing, Report> {
        let Some(wanted) = self.wanted_electorate().await else {
            return Ok(Standing::default());
        };
        let control = self.control.borrow().clone();
        let is_adopted = self.data_centers().topology().electorates.newest() == Some(&wanted)
            && Nodes::poll(&self.border.runtime, &control)
                .await
                .all_have_adopted(&wanted);
        Ok(Standing {
            backlog_age_ms: if is_adopted {
                self.backlog_age_ms().await?
            } else {
                None
            },
            wanted: Some(wanted),
            is_adopted,
        })
    }

    /// Returns the age of the oldest account that is owed to any peer.
    #[crate::boxed]
    async fn backlog_age_ms(&self) -> Result<Option<u64>, Report> {
        let databases = &self.border.runtime.databases;
        let map = databases.map();
        let mut times_ns = Vec::new();
        for database in map.databases() {
            for peer in self.data_centers().peers() {
                let query = OwedQuery {
                    peer: peer.number,
                    kind: OwedKind::Account,
                    order: OwedOrder::Oldest(None),
                    limit: 1,
                };
                let oldest = databases.owed(database, query).await?;
                times_ns.extend(oldest.first().map(|owed| owed.since_ns));
            }
        }
        if *databases.map() != *map {
            return Err(waiting("rows have moved to another database"));
        }
        let age_ms = |since_ns: i64| u64::try_from((clock::wall_ns() - since_ns) / 1_000_000).unwrap_or(0);
        Ok(times_ns.into_iter().min().map(age_ms))
    }
}
