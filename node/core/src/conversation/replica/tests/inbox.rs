//! A room in the conversation list of data centres that receive its events and member states in different
//! orders.

use std::collections::BTreeSet;

use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::*;
use crate::conversation::{MemberState, MemberStateChange, QuietRuns};
use crate::inbox::{LoggedEvent, MAX_UNREAD, Scan};

const VIEWER: &str = "b";

fn is_mention(entry: &Entry, _: &AccountId) -> bool {
    entry.sender == account("c")
}

#[derive(Debug, PartialEq, Eq)]
struct Item {
    unread: u32,
    mentions: u32,
    may_have_late_message: bool,
    is_hidden: bool,
    preview: Option<Mid>,
}

/// A data centre with the viewer's member state.
struct Center {
    site: Site,
    state: MemberState,
}

impl Center {
    fn new(number: u8) -> Self {
        Self {
            site: room().numbered(number),
            state: MemberState::default(),
        }
    }

    fn entry(&self, record: &EventRecord) -> &Entry {
        &self.site.entries[record.content.0 as usize - 1].0
    }

    /// Returns the messages that the viewer can read, newest first.
    fn history(&self) -> Vec<Entry> {
        let mut entries = Vec::from_iter(self.site.entries.iter().map(|(entry, _)| entry.clone()));
        entries.retain(|entry| entry.kind.is_message() && !self.state.cleared.contains(entry.mid()));
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.mid()));
        entries
    }

    /// Drives a scan as the store does.
    fn scanned(&self) -> Item {
        let site = &self.site;
        let viewer = account(VIEWER);
        let member = site.members.iter().rfind(|row| row.account == viewer).unwrap();
        let mut scan = Scan::new(viewer, self.state, Seq(0), site.state.head)
            .in_room(QuietRuns::default(), &member.windows, false)
            .joined_at(member.registers.and_then(MemberRegisters::last_join))
            .with_mentions(is_mention);
        let mut preview = None;
        for record in site.records.iter().rev() {
            let message = Some(self.entry(record)).filter(|entry| entry.kind.is_message());
            let logged = LoggedEvent {
                event: record.event(),
                deps: record.header.deps.clone(),
                heads: record.heads.clone(),
                seq: record.seq,
            };
            let is_wanted = scan.needs_events() && (message.is_some() || scan.follows_ancestors());
            if is_wanted && scan.visit_event(&logged, message) {
                preview = Some(record.header.mid);
            }
        }
        scan.seek_preview();
        let sought = self.history().into_iter().find(|entry| scan.visit(entry));
        Item {
            unread: scan.unread(),
            mentions: scan.unread_mentions().count() as u32,
            may_have_late_message: scan.may_have_late_message(),
            is_hidden: scan.is_hidden(),
            preview: preview.max(sought.as_ref().map(Entry::mid)),
        }
    }

    /// Applies the definitions, in which the order of the log has no part.
    fn expected(&self) -> Item {
        let history = self.history();
        let viewer = account(VIEWER);
        let state = self.state;
        let own = history.iter().filter(|entry| entry.sender == viewer);
        let mut answered = BTreeSet::from_iter(own.map(Entry::mid));
        let mut joined = Mid(0);
        for record in self.site.records.iter().rev() {
            if answered.contains(&record.header.mid) {
                answered.extend(record.header.deps.iter().map(|dep| dep.mid));
            }
            if record.operation == Operation::Room(RoomOperation::Join) && record.peer == viewer {
                joined = joined.max(record.header.mid);
            }
        }
        let is_unread = |mid: Mid| mid > joined && !answered.contains(&mid) && !state.has_read(mid);
        let unread = history.iter().filter(|entry| is_unread(entry.mid()));
        let unread = Vec::from_iter(unread.take(MAX_UNREAD as usize));
        let is_full = unread.len() == MAX_UNREAD as usize;
        Item {
            unread: unread.len() as u32,
            mentions: unread.iter().filter(|entry| is_mention(entry, &viewer)).count() as u32,
            may_have_late_message: is_full || unread.iter().any(|entry| entry.mid() <= state.read),
            is_hidden: state.hidden_ns > 0 && history.iter().all(|entry| state.hidden.contains(entry.mid())),
            preview: history.first().map(Entry::mid),
        }
    }

    fn change(&mut self, read: Option<Mid>, clear: Option<Mid>, hide: Option<Mid>) {
        let change = MemberStateChange {
            read,
            clear,
            hide,
            ..MemberStateChange::default()
        };
        let conversation = &self.site.state;
        let own = DataCenterNumber(self.site.number);
        let replica = conversation.replica.as_ref().unwrap();
        let newest_ns = conversation.last_timestamp_ns;
        let arrived = replica.arrived.with_own(own, newest_ns);
        self.state = self.state.changed_by(change, arrived, newest_ns, 0);
    }
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Send(&'static str),
    Revoke(Index),
    Rejoin,
    Read,
    /// Repeats the read position, which may have arrived before its message.
    ReadAgain,
    Clear(Index),
    Hide,
    /// Receives another data centre's events.
    Events(usize),
    /// Receives another data centre's member state.
    State(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => select(vec!["a", "a", "c", "c", VIEWER]).prop_map(Step::Send),
        1 => any::<Index>().prop_map(Step::Revoke),
        1 => Just(Step::Rejoin),
        4 => Just(Step::Read),
        2 => Just(Step::ReadAgain),
        1 => any::<Index>().prop_map(Step::Clear),
        3 => Just(Step::Hide),
        6 => (0..3_usize).prop_map(Step::Events),
        6 => (0..3_usize).prop_map(Step::State),
    ]
}

/// Its submissions have the keys `number` and `number + 1`.
fn perform(centers: &mut [Center], at: usize, step: Step, number: u8) {
    let history = centers[at].history();
    let newest = history.first().map(Entry::mid);
    match step {
        Step::Revoke(_) | Step::Clear(_) if history.is_empty() => {}
        Step::Send(sender) => {
            _ = centers[at]
                .site
                .submit(in_room(number, sender, RoomOperation::Message))
        }
        Step::Revoke(index) => {
            let message = index.get(&history);
            let revoke = in_room(
                number,
                message.sender.as_str(),
                RoomOperation::Revoke(message.mid()),
            );
            centers[at].site.commit(vec![revoke]);
        }
        Step::Rejoin => {
            centers[at]
                .site
                .submit(in_room(number, VIEWER, RoomOperation::Leave));
            centers[at]
                .site
                .submit(in_room(number + 1, VIEWER, RoomOperation::Join));
        }
        Step::Read => centers[at].change(newest, None, None),
        Step::ReadAgain => {
            let read = centers[at].state.read;
            centers[at].change(Some(read), None, None);
        }
        Step::Clear(index) => centers[at].change(None, Some(index.get(&history).mid()), None),
        Step::Hide => centers[at].change(None, None, newest),
        Step::Events(from) => {
            let events = centers[from].site.events();
            centers[at].site.commit(events);
        }
        Step::State(from) => centers[at].state = centers[at].state.merge(centers[from].state),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn list_item_ignores_the_order_of_arrival(steps in prop::collection::vec((0..3_usize, 0..100_i64, step()), 20..50)) {
        let mut centers = [1, 2, 3].map(Center::new);
        let ending = [(2, 0), (2, 1), (1, 2), (0, 2)].into_iter();
        let ending = ending.flat_map(|(at, from)| [(at, 0, Step::Events(from)), (at, 0, Step::State(from))]);
        for (index, (at, clock_ms, step)) in steps.into_iter().chain(ending).enumerate() {
            centers[at].site.clock_ns = clock_ms * 1_000_000;
            perform(&mut centers, at, step, 10 + 2 * index as u8);
            prop_assert_eq!(centers[at].scanned(), centers[at].expected());
        }
        for center in &centers {
            prop_assert_eq!((center.scanned(), center.state), (centers[0].expected(), centers[0].state));
        }
    }
}

#[test]
fn read_position_that_is_ahead_of_the_log_covers_no_future_message() {
    let [mut east, mut west] = [1, 2].map(Center::new);
    east.site.clock_ns = 1_000_000_000;
    let ahead = east.site.submit(in_room(10, "a", RoomOperation::Message));
    east.change(Some(ahead), None, None);
    west.state = east.state;
    west.change(Some(ahead), None, None);
    let future = west.site.submit(in_room(11, "a", RoomOperation::Message));
    assert!(future < ahead && !west.state.has_read(future));
}

#[test]
fn mentions_are_counted_among_the_unread_messages_with_the_highest_mids() {
    let [mut east, mut west] = [1, 2].map(Center::new);
    west.site.clock_ns = 1_000_000_000;
    let messages = |numbers: std::ops::Range<u8>, sender: &str| {
        Vec::from_iter(numbers.map(|number| in_room(number, sender, RoomOperation::Message)))
    };
    east.site.commit(messages(10..70, "a"));
    west.site.commit(messages(70..130, "c"));
    exchange(&mut east.site, &mut west.site);
    for center in [east, west] {
        let item = center.scanned();
        assert_eq!((item.unread, item.mentions), (MAX_UNREAD, 60));
        assert_eq!(item, center.expected());
    }
}
