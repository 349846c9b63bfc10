//! Runs a mailbox history on the model and on real nodes, and compares them after every step.

use super::action::{
    Action, CONNECTIONS, Connection, Data, Key, MAILBOXES, Mailbox, Meanwhile, Op, Position, Proof, Site,
    Topology,
};
use super::driver::{Driver, call, decode};
use super::model::{Entry, Expected, Model, PAGE_BYTES, PAGE_ENTRIES, PERIOD_DAYS, Reading, TOKENS_PER_DAY};
use super::subject::{ACCOUNT, Expiry, Subject};
use crate::model::checker::{Checked, POLL_INTERVAL, Violation, check};
use crate::support::mailboxes::code;
use crate::support::raw::Raw;
use crate::support::virtual_time;
use bytes::Bytes;
use std::collections::BTreeMap;
use tim_store::owed::OwedKind;
use tim_wire::Encoding;
use tim_wire::extension::mailbox::{TimMailbox, TimMailboxEntry};
use tokio::time::sleep;

type At = (Connection, Mailbox);

const OWNER: (Key, Proof) = (Key::Owner, Proof::Valid);

struct Checker {
    model: Model,
    subject: Subject,
    driver: Driver,
    expiry: Expiry,
    /// The last position of each fetch with entries.
    positions: Vec<Bytes>,
    /// The entries of the latest fetch.
    fetched: Vec<Bytes>,
}

pub(super) async fn run(topology: Topology, expiry: Expiry, history: &[Action]) -> Checked {
    let subject = Box::pin(Subject::start(topology)).await;
    let mut checker = Checker {
        model: Model::new(topology),
        driver: Driver::connect([0, 1].map(|site| subject.client_port(site))).await,
        subject,
        expiry,
        positions: Vec::new(),
        fetched: Vec::new(),
    };
    for action in history {
        checker.step(*action).await?;
    }
    Box::pin(checker.finish()).await
}

fn entries(pages: &[TimMailbox]) -> Vec<&TimMailboxEntry> {
    pages.iter().flat_map(|page| &page.entries).collect()
}

fn compare_codes(codes: &[i32], expected: &Expected) -> Checked {
    let verdicts = &expected.verdicts;
    let wanted = verdicts
        .iter()
        .map(|verdict| verdict.map_or_else(|refusal| refusal as i32, |()| 0));
    check!(
        wanted.eq(codes.iter().copied()),
        "verdict",
        "{codes:?} instead of {verdicts:?}"
    );
    Ok(())
}

/// Compares the pages of a fetch or of a subscription.
fn compare_pages(pages: &[TimMailbox], wanted: &Reading) -> Checked {
    for page in pages {
        let count = page.entries.len();
        let bytes = page.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        check!(
            count <= PAGE_ENTRIES && bytes <= PAGE_BYTES,
            "page size",
            "{count} entries of {bytes} bytes"
        );
    }
    let found = Vec::from_iter(entries(pages).iter().map(|entry| decode(&entry.data)));
    let mut sorted = found.clone();
    let mut stored = Vec::from_iter(wanted.entries.iter().map(|entry| Some(entry.data)));
    sorted.sort_unstable();
    stored.sort_unstable();
    check!(
        sorted == stored,
        "every entry once",
        "{found:?} instead of {stored:?}"
    );
    // Equal data may have been stored more than once.
    let mut copies = BTreeMap::<_, Vec<&Entry>>::new();
    wanted
        .entries
        .iter()
        .for_each(|entry| copies.entry(Some(entry.data)).or_default().push(entry));
    let found = Vec::from_iter(found.iter().map(|data| &copies[data]));
    for (index, later) in found.iter().enumerate() {
        let is_late = |earlier: &&&Vec<&Entry>| {
            later
                .iter()
                .all(|one| earlier.iter().all(|other| one.precedes(other)))
        };
        let overtaking = found[..index].iter().find(is_late);
        check!(
            overtaking.is_none(),
            "order",
            "{overtaking:?} came before {later:?}"
        );
    }
    let last = pages.last().unwrap();
    let used = wanted
        .used
        .and(Some((last.used_entries as usize, last.used_bytes as usize)));
    let state = (
        pages.iter().any(|page| page.truncated),
        last.deleted == Some(true),
        last.more,
        used,
    );
    let wanted = (wanted.is_truncated, wanted.is_deleted, false, wanted.used);
    check!(
        state == wanted,
        "page state",
        "(truncated, deleted, more, used) is {state:?} instead of {wanted:?}"
    );
    Ok(())
}

impl Checker {
    async fn step(&mut self, action: Action) -> Checked {
        let position = match action {
            Action::Call(.., Op::Fetch(Position::Malformed, _) | Op::Trim(Position::Malformed)) => {
                Some("bad".into())
            }
            Action::Call(_, mailbox, .., Op::Fetch(position, _) | Op::Trim(position)) => {
                let index = self.model.position_index(mailbox, position);
                index.map(|index| self.positions[index].clone())
            }
            _ => None,
        };
        let Some(expected) = self.model.apply(action) else {
            return Ok(());
        };
        let checked = async {
            Box::pin(self.perform(action, position, &expected)).await?;
            Box::pin(self.check_effects(&expected)).await
        };
        checked.await.map_err(|Violation { rule, detail }| Violation {
            rule,
            detail: format!("day {}, {action:?}: {detail}", self.model.today),
        })
    }

    async fn perform(&mut self, action: Action, position: Option<Bytes>, expected: &Expected) -> Checked {
        match action {
            Action::Tokens(site, mailbox, count) => self.get_tokens(site, mailbox, count, expected).await?,
            Action::Call(connection, mailbox, key, proof, op) => {
                let request = self
                    .driver
                    .request((connection, mailbox), (key, proof), op, position);
                let response = call(self.driver.raw(connection), request).await;
                compare_codes(&[code(&response)], expected)?;
                check!(
                    response.mailbox.is_some() == expected.reading.is_some(),
                    "verdict",
                    "{response:?}"
                );
                if let Some((page, wanted)) = response.mailbox.zip(expected.reading.as_ref()) {
                    let subscribes = matches!(op, Op::Fetch(_, Some(true)));
                    self.check_fetch((connection, mailbox), page, subscribes, wanted)
                        .await?;
                }
            }
            Action::LoggedIn(site, mailbox) => {
                let request = self.driver.request((site, mailbox), OWNER, Op::Delete, None);
                compare_codes(
                    &[code(&self.log_in(site).await.try_call(request).await)],
                    expected,
                )?;
            }
            Action::Burst(connection, mailbox, first, count, meanwhile) => {
                let at = (connection, mailbox);
                let entries = Vec::from_iter(first.series(count));
                let codes = match meanwhile {
                    Meanwhile::Nothing => self.driver.pipeline(at, &entries, entries.len()).await,
                    Meanwhile::Crash => Box::pin(self.put_through_crash(at, &entries)).await,
                    Meanwhile::Cutover => Box::pin(self.put_through_cutover(at, &entries)).await,
                };
                compare_codes(&codes, expected)?;
            }
            Action::Reconnect(connection) => self.driver.reconnect(connection).await,
            Action::Move(site) => Box::pin(self.subject.start_move(site)).await,
            Action::Cut | Action::Heal => self.subject.set_cut(action == Action::Cut).await,
            Action::Sleep(_) => {
                // A subscription would count as use, at a random time.
                for connection in 0..CONNECTIONS {
                    self.driver.reconnect(connection).await;
                }
                virtual_time::settle();
                Box::pin(self.subject.skip_to(self.model.today, self.expiry)).await;
                for connection in (0..CONNECTIONS).filter(|_| self.expiry == Expiry::Scan) {
                    self.driver.reconnect(connection).await;
                }
            }
        }
        Ok(())
    }

    /// Waits for replication, and requires exactly the expected events.
    async fn check_effects(&mut self, expected: &Expected) -> Checked {
        // A fetch records its day after its response.
        virtual_time::settle();
        if self.model.is_linked() {
            self.subject.await_shipped(OwedKind::Mailbox).await?;
        }
        for (connection, mailbox, wanted) in &expected.events {
            let pages = self
                .await_events((*connection, *mailbox), Vec::new(), wanted)
                .await?;
            compare_pages(&pages, wanted)?;
        }
        tokio::task::yield_now().await;
        let unread = self.driver.unread();
        check!(unread.is_none(), "no other event", "{unread:?}");
        Ok(())
    }

    async fn await_events(
        &mut self,
        at: At,
        mut pages: Vec<TimMailbox>,
        wanted: &Reading,
    ) -> Result<Vec<TimMailbox>, Violation> {
        while pages.is_empty() || entries(&pages).len() < wanted.entries.len() {
            let event = self.driver.event(at).await;
            check!(
                event.is_some(),
                "live events",
                "{at:?} got {pages:?} of {wanted:?}"
            );
            pages.extend(event);
        }
        Ok(pages)
    }

    /// Fetches all pages after a position, which is not the last.
    async fn follow(&mut self, at: At, mut position: Bytes) -> Result<Vec<TimMailbox>, Violation> {
        let mut pages = Vec::<TimMailbox>::new();
        while pages.last().is_none_or(|page| page.more) {
            let request = self
                .driver
                .request(at, OWNER, Op::Fetch(Position::Latest, None), Some(position));
            let page = call(self.driver.raw(at.0), request).await.mailbox;
            let last = page.as_ref().and_then(|page| page.entries.last());
            check!(
                last.is_some() && pages.len() < PAGE_ENTRIES,
                "paging",
                "{page:?} follows {} pages",
                pages.len()
            );
            position = last.unwrap().position.clone();
            pages.extend(page);
        }
        Ok(pages)
    }

    async fn check_fetch(
        &mut self,
        at: At,
        first: TimMailbox,
        subscribes: bool,
        wanted: &Reading,
    ) -> Checked {
        let end = first
            .entries
            .last()
            .filter(|_| first.more)
            .map(|entry| entry.position.clone());
        let mut pages = vec![first];
        match end {
            Some(_) if subscribes => pages = self.await_events(at, pages, wanted).await?,
            Some(end) => pages.extend(self.follow(at, end).await?),
            None => {}
        }
        compare_pages(&pages, wanted)?;
        let all = entries(&pages);
        self.positions
            .extend(all.last().map(|entry| entry.position.clone()));
        self.fetched = all.iter().map(|entry| entry.data.clone()).collect();
        // A position within a page is valid, too, and at the other site if that has the same entries.
        if let Some(middle) = (all.len() / 2).checked_sub(1) {
            let connection = at.0 ^ usize::from(self.model.cut_day.is_none());
            let rest = self
                .follow((connection, at.1), all[middle].position.clone())
                .await?;
            let is_rest = entries(&rest)
                .iter()
                .map(|entry| &entry.data)
                .eq(&self.fetched[middle + 1..]);
            check!(
                is_rest,
                "positions",
                "{rest:?} follows entry {middle} of {pages:?}"
            );
        }
        Ok(())
    }

    async fn log_in(&self, site: Site) -> Raw {
        Raw::messenger(self.subject.client_port(site), ACCOUNT, None, Encoding::Json).await
    }

    async fn get_tokens(&mut self, site: Site, mailbox: Mailbox, count: u32, expected: &Expected) -> Checked {
        let mut account = self.log_in(site).await;
        let response = self.driver.get_tokens(&mut account, mailbox, count).await;
        compare_codes(&[code(&response)], expected)?;
        if let Some(tokens) = response.mailbox_tokens {
            let issued = self.model.tokens_issued[self.model.topology.cluster(site)];
            let wanted = (
                (self.subject.first_day + self.model.today) / PERIOD_DAYS,
                TOKENS_PER_DAY - issued,
            );
            let found = (tokens.period.cast_unsigned(), tokens.remaining.cast_unsigned());
            check!(
                found == wanted,
                "tokens",
                "(period, remaining) is {found:?} instead of {wanted:?}"
            );
        }
        Ok(())
    }

    /// The first half is acknowledged. The second is repeated after the crash, on the other node if the
    /// cluster has one.
    async fn put_through_crash(&mut self, (connection, mailbox): At, entries: &[Data]) -> Vec<i32> {
        let site = connection % 2;
        let (before, during) = entries.split_at(entries.len() / 2);
        let mut codes = self
            .driver
            .pipeline((connection, mailbox), before, before.len())
            .await;
        virtual_time::settle();
        self.driver.pipeline((connection, mailbox), during, 1).await;
        self.subject.kill(site);
        if self.model.topology == Topology::Cluster {
            codes.extend(
                self.driver
                    .pipeline((connection ^ 1, mailbox), during, during.len())
                    .await,
            );
        }
        self.subject.restart(site).await;
        for connection in [site, site + 2] {
            self.driver.reconnect(connection).await;
        }
        if self.model.topology == Topology::DataCenters {
            codes.extend(
                self.driver
                    .pipeline((connection, mailbox), during, during.len())
                    .await,
            );
        }
        codes
    }

    /// A put that is refused during the cutover is repeated before the next is sent.
    async fn put_through_cutover(&mut self, at: At, entries: &[Data]) -> Vec<i32> {
        let Self { subject, driver, .. } = self;
        let puts = async {
            let mut codes = Vec::new();
            for request in driver.puts(at, entries) {
                codes.push(code(&call(driver.raw(at.0), request).await));
                sleep(POLL_INTERVAL).await;
            }
            codes
        };
        let (codes, ()) = tokio::join!(puts, Box::pin(subject.finish_move(at.0 % 2)));
        // Both nodes learn the new map before any pipelined put.
        for site in [0, 1] {
            let request = driver.request((site, MAILBOXES), OWNER, Op::Fetch(Position::Start, None), None);
            call(driver.raw(site), request).await;
        }
        codes
    }

    /// Ends all faults, compares the sites, deletes every mailbox, and counts the rows before and after that.
    async fn finish(&mut self) -> Checked {
        self.step(Action::Heal).await?;
        for site in [0, 1] {
            self.step(Action::Burst(
                site,
                0,
                Data(u16::MAX - 1, 2),
                1,
                Meanwhile::Cutover,
            ))
            .await?;
        }
        // Entries that were deleted during a repartition keep their rows until the next scan.
        self.step(Action::Sleep(0)).await?;
        self.check_rows()?;
        for mailbox in 0..MAILBOXES {
            let by_owner = |site, op| Action::Call(site, mailbox, OWNER.0, OWNER.1, op);
            let mut sides = Vec::new();
            for site in [0, 1] {
                self.fetched.clear();
                self.step(by_owner(site, Op::Fetch(Position::Start, Some(true))))
                    .await?;
                sides.push(self.fetched.clone());
            }
            check!(
                sides[0] == sides[1],
                "convergence",
                "the sites order mailbox {mailbox} differently"
            );
            self.step(by_owner(usize::from(mailbox % 2), Op::Delete)).await?;
        }
        self.check_rows()
    }

    fn check_rows(&self) -> Checked {
        for cluster in self.model.topology.clusters() {
            let used = self.model.replicas[cluster]
                .values()
                .map(|replica| replica.used());
            let wanted = used.fold([0; 3], |[all, count, bytes], used| {
                [all + 1, count + used.0, bytes + used.1]
            });
            let found = self.subject.count_rows(cluster);
            check!(
                found == wanted,
                "rows",
                "cluster {cluster} has [mailboxes, entries, bytes] {found:?} instead of {wanted:?}"
            );
        }
        Ok(())
    }
}
