//! The faults of a run. All end before the final fault-free phase, except lost data centres and one link that
//! may stay cut.

use std::collections::BTreeMap;

use rand::Rng;
use tim_core::conversation::SentMessages;

use super::database::SiteIndex;
use super::repair::Phase;
use super::world::{Site, Step, World};
use crate::options::{MILLISECOND, SECOND};

const SITES_MAX: usize = 5;
/// Clock errors in nanoseconds: 50 ms, 5 s and an hour.
const SKEWS_NS: [i64; 3] = [50_000_000, 5_000_000_000, 3_600_000_000_000];

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// Cuts one direction.
    Cut(SiteIndex, SiteIndex),
    Heal(SiteIndex, SiteIndex),
    /// The gateway restarts, and open transactions roll back.
    Crash(SiteIndex),
    SetClock(SiteIndex, i64),
    Backup(SiteIndex),
    /// An administrator restores the backup and raises `resync`.
    Restore(SiteIndex),
    /// The database fails over to a stale copy, and the nodes keep running.
    Failover(SiteIndex),
    Lose(SiteIndex),
    Retire(SiteIndex),
    /// A new data centre starts to copy from this one.
    Join(SiteIndex),
    /// Adds the second data centre as a peer of the first.
    Configure(SiteIndex, SiteIndex),
    DeleteAccount(SiteIndex),
}

impl World {
    pub(super) fn plan_faults(&mut self) {
        let count = self.sites.len();
        for site in 0..count {
            if self.random.random_bool(0.4) {
                let at = if self.random.random() { 0 } else { self.instant() };
                let skew = SKEWS_NS[self.random.random_range(0..SKEWS_NS.len())];
                let offset = self.random.random_range(-skew..skew);
                self.after(at, Step::Fault(Fault::SetClock(site, offset)));
            }
        }
        for _ in 0..self.random.random_range(0..20) {
            let at = self.instant();
            let site = self.random.random_range(0..count);
            self.after(at, Step::Fault(Fault::Crash(site)));
        }
        if self.random.random_bool(0.4) {
            let at = self.instant();
            let site = self.random.random_range(0..count);
            self.after(at, Step::Fault(Fault::DeleteAccount(site)));
        }
        // The first data centre is never lost, its links always heal, and it is the source of a join.
        let stays_cut = (count >= 3 && self.random.random_bool(0.3)).then_some((1, 2));
        self.plan_cuts(stays_cut);
        if self.random.random_bool(0.25) {
            let at = self.instant();
            let site = self.random.random_range(1..count);
            self.after(at, Step::Fault(Fault::Lose(site)));
            let retired = self.random.random_range(at..=self.setup.calm);
            self.after(retired, Step::Fault(Fault::Retire(site)));
        }
        if self.setup.sweeps {
            self.plan_restores();
        }
        if self.setup.sweeps && count < SITES_MAX && self.random.random_bool(0.4) {
            let at = self.instant();
            self.after(at, Step::Fault(Fault::Join(0)));
        }
    }

    fn instant(&mut self) -> u64 {
        self.random.random_range(0..self.setup.calm)
    }

    fn plan_cuts(&mut self, stays_cut: Option<(SiteIndex, SiteIndex)>) {
        let count = self.sites.len();
        for _ in 0..self.random.random_range(0..6) {
            let at = self.instant();
            let site = self.random.random_range(0..count);
            let until = self.setup.calm.min(at + self.random.random_range(0..6 * SECOND));
            let is_isolated = self.random.random();
            for peer in (0..count).filter(|peer| *peer != site) {
                for (from, to) in [(site, peer), (peer, site)] {
                    if is_isolated || self.random.random() {
                        self.after(at, Step::Fault(Fault::Cut(from, to)));
                        self.after(until, Step::Fault(Fault::Heal(from, to)));
                    }
                }
            }
        }
        if let Some((one, other)) = stays_cut {
            for at in [self.instant(), self.setup.calm] {
                self.after(at, Step::Fault(Fault::Cut(one, other)));
                self.after(at, Step::Fault(Fault::Cut(other, one)));
            }
        }
    }

    fn plan_restores(&mut self) {
        for _ in 0..self.random.random_range(0..3) {
            let site = self.random.random_range(0..self.sites.len());
            let one = self.instant();
            let other = self.instant();
            self.after(one.min(other), Step::Fault(Fault::Backup(site)));
            let fault = if self.random.random() {
                Fault::Restore(site)
            } else {
                Fault::Failover(site)
            };
            self.after(one.max(other), Step::Fault(fault));
        }
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        self.trace.line(self.now, || format!("{fault:?}"));
        match fault {
            Fault::Cut(from, to) => _ = self.cuts.insert((from, to)),
            Fault::Heal(from, to) => _ = self.cuts.remove(&(from, to)),
            Fault::Crash(site) => self.restart_gateway(site),
            Fault::SetClock(site, offset) => self.sites[site].clock_offset_ns = offset,
            Fault::Backup(site) => self.sites[site].backup = Some(self.sites[site].database.clone()),
            Fault::Restore(site) | Fault::Failover(site) if self.sites[site].is_lost() => {}
            Fault::Restore(site) => {
                self.roll_back(site);
                self.restart_gateway(site);
                self.sites[site].phase = Phase::Syncing(BTreeMap::new());
            }
            Fault::Failover(site) => self.roll_back(site),
            Fault::Lose(site) => {
                self.sites[site].phase = Phase::Lost;
                self.sites[site].gateways.clear();
                self.restart_gateway(site);
                self.checker.lost_commits(site);
                self.coverage.losses += 1;
            }
            Fault::Retire(lost) => {
                for site in &mut self.sites {
                    site.gateways.remove(&lost);
                    site.database.debts.remove(&lost);
                }
            }
            Fault::Join(source) => self.join(source),
            Fault::Configure(site, _) if self.sites[site].is_lost() => {}
            Fault::Configure(site, peer) => self.start_gateway(site, peer),
            Fault::DeleteAccount(site) => {
                let account = self.any_account();
                let sent = if self.random.random() {
                    SentMessages::Kept
                } else {
                    SentMessages::Erased
                };
                if self.sites[site].is_active() {
                    self.delete_account(site, &account, sent);
                }
            }
        }
    }

    fn restart_gateway(&mut self, site: SiteIndex) {
        self.sites[site].generation += 1;
        for peer in self.sites[site].gateways.keys().copied().collect::<Vec<_>>() {
            self.start_gateway(site, peer);
        }
    }

    fn roll_back(&mut self, index: SiteIndex) {
        let site = &mut self.sites[index];
        if let Some(mut backup) = site.backup.clone() {
            backup.debts.retain(|peer, _| site.gateways.contains_key(peer));
            site.database = backup;
            self.checker.lost_commits(index);
            self.coverage.restores += 1;
        }
    }

    /// The source marks rows as owed before the copy starts. The other data centres learn of the new one
    /// later.
    fn join(&mut self, source: SiteIndex) {
        let joiner = self.sites.len();
        self.sites.push(Site {
            phase: Phase::Joining { source, copied: None },
            ..Site::default()
        });
        self.checker.joined(joiner);
        self.start_jobs(joiner);
        for peer in 0..joiner {
            if self.sites[source].gateways.contains_key(&peer) || peer == source {
                self.start_gateway(joiner, peer);
            }
            let delay = self.random.random_range(0..1_500 * MILLISECOND);
            let delay = if peer == source { 0 } else { delay };
            self.after(delay, Step::Fault(Fault::Configure(peer, joiner)));
        }
    }
}
