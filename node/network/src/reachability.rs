//! Finds out whether other clusters can connect to this one, by letting some of them try.

use crate::Network;
use crate::links::{CONNECT_TIMEOUT, connect_any, records};
use crate::partners::GRACE;
use crate::relay::Reported;
use futures::FutureExt as _;
use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_federation::ClusterId;
use tim_node_runtime::health::Component;
use tim_node_runtime::periodic::Periodic;
use tim_proto::federation::v1::DialBackRequest;
use tim_proto::federation::v1::dial_back_reply::Outcome;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// Limits the connections that other clusters can make this node open.
static DIALS: Semaphore = Semaphore::const_new(8);
/// The partners and bootstrap peers that are asked in one round.
const PEERS_MAX: usize = 3;
const INTERVAL: Duration = Duration::from_secs(300);
/// The pauses until a peer has succeeded.
const BACKOFF: Backoff = Backoff::from_millis(1_000, 60_000);
/// How often the task looks for another advertised address.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

struct Checks<'a> {
    reported: Reported<'a>,
    /// The address that the results are about.
    border: String,
    due: Instant,
    failures: u32,
    failing_since: Option<Instant>,
}

impl Network {
    /// Connects to a caller's border. Returns `None` while too many such dials are under way.
    #[crate::boxed]
    pub async fn dial_back(&self, caller: ClusterId, border: &str) -> Option<Outcome> {
        let _permit = DIALS.try_acquire().ok()?;
        let Ok(addresses) = self.settings().dialable(border).await else {
            return Some(Outcome::NotPublic);
        };
        let handshake = async { self.identity.connect(caller, connect_any(addresses).await?).await };
        Some(match timeout(CONNECT_TIMEOUT, handshake.boxed()).await {
            Ok(Ok(_)) => Outcome::Reached,
            _ => Outcome::Failed,
        })
    }

    /// Runs on the directory node. Never returns.
    #[crate::boxed]
    pub(crate) async fn check_reachability(&self) {
        let checks = Checks {
            reported: Reported::new(self, Component::Border),
            border: String::new(),
            due: Instant::now(),
            failures: 0,
            failing_since: None,
        };
        Periodic::new(&self.runtime.health, "federation reachability", POLL_INTERVAL)
            .delayed()
            .run_with(checks, |checks, _| self.check_border(checks))
            .await;
    }

    #[crate::boxed]
    async fn check_border(&self, checks: &mut Checks<'_>) -> Result<(), Report> {
        let Some(border) = self.own_record().map(|record| record.border.clone()) else {
            return Ok(());
        };
        if border != checks.border {
            checks.border.clone_from(&border);
            checks.failures = 0;
            checks.failing_since = None;
        } else if Instant::now() < checks.due {
            return Ok(());
        }
        let settings = self.settings();
        let partners = settings.partners.iter().map(|(id, _)| *id);
        let others = settings.bootstrap.iter().map(|(id, _)| *id);
        let peers = partners.chain(others.filter(|id| settings.partner(*id).is_none()));
        let outcomes = join_all(peers.take(PEERS_MAX).map(|peer| self.request_dial(peer, &border))).await;
        let verdict = verdict(&Vec::from_iter(outcomes.into_iter().flatten()));
        self.figures.lock().is_reachable = verdict.map(|outcome| outcome == Outcome::Reached);
        let reason = match verdict {
            Some(Outcome::Failed) => Some("no peer can connect to"),
            Some(Outcome::NotPublic) => Some("peers cannot resolve, or regard as private,"),
            Some(Outcome::Reached) | None => None,
        };
        checks.failing_since = reason.map(|_| checks.failing_since.unwrap_or_else(Instant::now));
        let is_lasting = checks.failing_since.is_some_and(|since| since.elapsed() >= GRACE);
        let report = |reason| Report::new(&causes::BORDER_UNREACHABLE, format!("{reason} {border}"));
        checks.reported.set(reason.filter(|_| is_lasting).map(report));
        let is_reached = verdict == Some(Outcome::Reached);
        checks.due = Instant::now()
            + if is_reached {
                INTERVAL
            } else {
                BACKOFF.delay(checks.failures)
            };
        checks.failures = if is_reached {
            0
        } else {
            checks.failures.saturating_add(1)
        };
        Ok(())
    }

    /// Returns `None` if the peer is down, busy or too old.
    #[crate::boxed]
    async fn request_dial(&self, peer: ClusterId, border: &str) -> Option<Outcome> {
        let mut client = records(self.channel(peer).await.ok()?);
        let border = border.to_owned();
        let reply = client.dial_back(DialBackRequest { border }).await.ok()?;
        Some(reply.get_ref().outcome())
    }
}

/// One success counts, because a peer may fail for its own reasons. Without a response nothing is known.
fn verdict(outcomes: &[Outcome]) -> Option<Outcome> {
    let ranked = [Outcome::Reached, Outcome::Failed, Outcome::NotPublic];
    ranked.into_iter().find(|outcome| outcomes.contains(outcome))
}
