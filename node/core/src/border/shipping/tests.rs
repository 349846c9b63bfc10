//! The shipper against a model of the database and the peer, in virtual time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::*;
use crate::conversation::{EntryKind, EventHeader, Operation, Replicated};
use crate::fixture::account;
use crate::id::{ContentHash, DataCenterNumber, DeviceClass, MessageKey, Mid};
use crate::mutation::Mutations;
use crate::time::Moment;

const OWN: u8 = 1;
const PEER: u8 = 2;
const THIRD: u8 = 3;
const ROUND_TRIP_MS: u64 = 400;
const BODY: &[u8] = &[0; 100];

/// A log in which every event depends on the one before it.
#[derive(Default)]
struct Log {
    origins: Vec<u8>,
    trimmed: u64,
    /// The peer has the log up to here.
    at_peer: u64,
    /// The first and last owed entry, and since when.
    owed: Option<(u64, u64, Moment)>,
    /// Overrides the peer's answer.
    answer: Option<Answer>,
}

struct World {
    shipper: Shipper,
    now: Moment,
    logs: BTreeMap<ConversationId, Log>,
    position: Option<(Moment, ConversationId)>,
    /// Responses in flight, with their arrival time and number of events.
    answers: VecDeque<(Moment, Event, usize)>,
    is_cut: bool,
    /// When each shipment was sent, and the `seq`s of its events.
    sent: Vec<(Moment, Stream, ConversationId, Vec<u64>)>,
    /// Baselines, disconnections and blockages.
    notable: Vec<Effect>,
    most_unanswered: usize,
}

fn id(number: u128) -> ConversationId {
    ConversationId(number.to_be_bytes())
}

fn seq_of(event: &EventRef) -> u64 {
    (event.mid.0 - Mid::FIRST_EVENT.0) >> 8
}

impl Log {
    fn event_ref(&self, seq: u64) -> EventRef {
        let mid = Mid(Mid::FIRST_EVENT.0 + (seq << 8) + u64::from(self.origins[seq as usize - 1]));
        let id = MessageKey::default();
        EventRef { mid, id }
    }

    fn event(&self, conversation: ConversationId, seq: u64) -> LogEvent {
        let event = self.event_ref(seq);
        let header = EventHeader {
            mid: event.mid,
            deps: Vec::new(),
            kind: EntryKind::Message,
            audience: Vec::new(),
            target: None,
            writes: Vec::new(),
        };
        let submission = Submission {
            key: event.id,
            conversation,
            sender: account("alice"),
            peer: account("bob"),
            sender_class: DeviceClass(1),
            operation: Operation::Message,
            client_id: None,
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: Bytes::from_static(BODY),
            replicated: Some(Arc::new(Replicated::Event(header))),
            federated: None,
            claim: None,
        };
        LogEvent {
            seq: Seq(seq),
            heads: vec![event],
            submission,
        }
    }

    fn page(&self, range: LogRange, bytes: &mut usize) -> Page {
        let from = range.from.0.max(self.trimmed + 1);
        let head = self.origins.len() as u64;
        if from > head {
            return Page::End(vec![self.event_ref(head)]);
        }
        let seqs = (from..=head).take((range.to.0 - range.from.0 + 1) as usize);
        let seqs = seqs.take(bytes.div_ceil(BODY.len()));
        let events: Vec<LogEvent> = seqs.map(|seq| self.event(range.conversation, seq)).collect();
        *bytes = bytes.saturating_sub(events.len() * BODY.len());
        if events.is_empty() {
            Page::Skipped
        } else {
            Page::Events(events)
        }
    }

    fn receive(&mut self, seqs: &[u64], heads: &[EventRef]) -> Answer {
        if let Some(answer) = &self.answer {
            return answer.clone();
        }
        for seq in seqs {
            self.at_peer += u64::from(*seq == self.at_peer + 1);
        }
        if heads.iter().all(|head| seq_of(head) <= self.at_peer) {
            Answer::Present
        } else {
            Answer::Missing
        }
    }

    fn settle(&mut self, settled: &Settled) {
        assert!(settled.through.0 <= self.at_peer, "settled what the peer lacks");
        if let Some((first, last, since)) = self.owed.filter(|(first, ..)| *first >= settled.from.0) {
            let through = settled.through.0;
            self.owed = (last > through).then_some((first.max(through + 1), last, since));
        }
    }
}

impl World {
    fn new(config: Config) -> Self {
        let own = DataCenterNumber(OWN);
        let peer = DataCenterNumber(PEER);
        Self {
            shipper: Shipper::new(config, own, peer, Mutations::default(), Moment(0)),
            now: Moment(0),
            logs: BTreeMap::new(),
            position: None,
            answers: VecDeque::new(),
            is_cut: false,
            sent: Vec::new(),
            notable: Vec::new(),
            most_unanswered: 0,
        }
    }

    fn log(&mut self, number: u128) -> &mut Log {
        self.logs.entry(id(number)).or_default()
    }

    fn append(&mut self, number: u128, origin: u8, count: usize) {
        let now = self.now;
        let log = self.log(number);
        let first = log.origins.len() as u64 + 1;
        log.origins.extend(std::iter::repeat_n(origin, count));
        let (first, _, since) = log.owed.unwrap_or((first, 0, now));
        log.owed = Some((first, log.origins.len() as u64, since));
    }

    fn run(&mut self, milliseconds: u64) {
        let end = self.now.plus_ms(milliseconds);
        loop {
            let arrival = self.answers.front().map_or(Moment(u64::MAX), |(at, ..)| *at);
            let next = self.shipper.deadline().unwrap().min(arrival);
            self.now = next.clamp(self.now, end);
            if next > end {
                return;
            }
            let answer = self.answers.pop_front_if(|_| arrival == next);
            self.handle(answer.map_or(Event::Timer, |(_, event, _)| event));
        }
    }

    fn handle(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.shipper.handle(self.now, event, &mut effects);
        for effect in effects {
            if let Some(event) = self.effect(effect) {
                self.handle(event);
            }
        }
    }

    fn effect(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::List(id, scan, limit) => Some(Event::Listed(id, self.list(scan, limit))),
            Effect::Read(id, ranges, mut bytes) => {
                let page = |range: LogRange| self.logs[&range.conversation].page(range, &mut bytes);
                Some(Event::Read(id, ranges.into_iter().map(page).collect()))
            }
            Effect::Settle(id, rows) => {
                for row in rows {
                    self.logs.get_mut(&row.conversation).unwrap().settle(&row);
                }
                Some(Event::Settled(id))
            }
            Effect::Send(id, stream, shipments) => {
                self.send(id, stream, shipments);
                None
            }
            Effect::SendBaseline(id, conversation) => {
                let log = self.logs.get_mut(&conversation).unwrap();
                log.at_peer = log.at_peer.max(log.trimmed);
                self.notable
                    .push(Effect::SendBaseline(RequestId(0), conversation));
                Some(Event::Answered(id, vec![Answer::Present]))
            }
            Effect::Disconnect(_) | Effect::Blocked(..) => {
                self.notable.push(effect);
                None
            }
        }
    }

    fn list(&mut self, scan: Scan, limit: usize) -> Vec<Owed> {
        let rows = self.logs.iter().filter_map(|(id, log)| Some((log.owed?.2, *id)));
        let rows: BTreeSet<(Moment, ConversationId)> = rows.collect();
        let rows: Vec<_> = match scan {
            Scan::Newest => rows.into_iter().rev().take(limit).collect(),
            Scan::Next => rows
                .into_iter()
                .filter(|row| Some(*row) > self.position)
                .take(limit)
                .collect(),
        };
        if scan == Scan::Next {
            self.position = rows.get(limit - 1).copied();
        }
        let owed = |(since, conversation): (Moment, ConversationId)| {
            let (first, last, _) = self.logs[&conversation].owed.unwrap();
            Owed {
                conversation,
                first: Seq(first),
                last: Seq(last),
                age_ms: self.now.since_ms(since),
            }
        };
        rows.into_iter().map(owed).collect()
    }

    fn send(&mut self, id: RequestId, stream: Stream, shipments: Vec<Shipment>) {
        if self.is_cut {
            return;
        }
        let mut answers = Vec::new();
        let mut count = 0;
        for shipment in shipments {
            let events = shipment.events.iter();
            let seqs: Vec<u64> = events.map(|event| seq_of(&event.event().unwrap().0)).collect();
            answers.push(
                self.logs
                    .get_mut(&shipment.conversation)
                    .unwrap()
                    .receive(&seqs, &shipment.heads),
            );
            count += seqs.len();
            self.sent.push((self.now, stream, shipment.conversation, seqs));
        }
        self.answers.push_back((
            self.now.plus_ms(ROUND_TRIP_MS),
            Event::Answered(id, answers),
            count,
        ));
        let unanswered = self.answers.iter().map(|(.., count)| count).sum();
        self.most_unanswered = self.most_unanswered.max(unanswered);
    }

    fn shipments(&self) -> Vec<Vec<u64>> {
        self.sent.iter().map(|(.., seqs)| seqs.clone()).collect()
    }

    fn assert_level(&self) {
        for (id, log) in &self.logs {
            assert_eq!((log.owed, log.at_peer), (None, log.origins.len() as u64), "{id}");
        }
        assert!(self.shipper.is_idle());
    }
}

fn small_windows() -> Config {
    let window = Window {
        conversations: 16,
        events: 200,
        bytes: 1 << 20,
    };
    Config {
        live: window,
        backlog: window,
        page_events: 10,
        list_rows: 32,
        ..Config::default()
    }
}

#[test]
fn own_events_are_sent_once_without_waiting_for_answers() {
    let mut world = World::new(Config::default());
    for seq in 1..=50 {
        world.append(1, OWN, 1);
        world.run(20);
        assert_eq!(world.log(1).at_peer, seq);
    }
    world.run(1_000);
    world.assert_level();
    assert_eq!(world.shipments().concat(), (1..=50).collect::<Vec<_>>());
}

#[test]
fn shipper_that_does_not_poll_lists_rows_when_woken_and_when_a_retry_is_due() {
    let mut world = World::new(Config {
        polls: false,
        ..small_windows()
    });
    world.run(10);
    (0..100).for_each(|number| world.append(number, OWN, 1));
    world.log(0).answer = Some(Answer::Unavailable);
    world.run(10_000);
    assert_eq!(world.sent, []);
    world.handle(Event::Owed);
    world.run(10_000);
    assert_eq!(world.logs.values().filter(|log| log.owed.is_some()).count(), 1);
    world.log(0).answer = None;
    world.run(11_000);
    world.assert_level();
}

#[test]
fn foreign_events_are_offered_after_a_delay_and_sent_only_if_lacking() {
    for (at_peer, expected) in [(3, vec![vec![]]), (1, vec![vec![], vec![2, 3]])] {
        let mut world = World::new(Config::default());
        world.append(1, PEER, 1);
        world.append(1, THIRD, 2);
        world.log(1).at_peer = at_peer;
        world.run(3_000);
        world.assert_level();
        assert_eq!((world.sent[0].0, world.shipments()), (Moment(500), expected));
    }
}

#[test]
fn own_event_brings_the_foreign_events_that_it_depends_on() {
    let mut world = World::new(Config::default());
    world.append(1, THIRD, 1);
    world.append(1, OWN, 1);
    world.run(2_000);
    world.assert_level();
    assert_eq!(world.shipments(), [vec![2], vec![1, 2]]);
}

#[test]
fn resend_goes_back_twice_as_far_each_time_and_includes_the_peers_own_events() {
    let mut world = World::new(Config::default());
    world.log(1).origins = vec![PEER; 1_000];
    world.log(1).at_peer = 900;
    world.append(1, OWN, 1);
    world.run(5_000);
    world.assert_level();
    let starts: Vec<u64> = world.shipments().iter().map(|seqs| seqs[0]).collect();
    assert_eq!(starts, [1_001, 993, 977, 945, 881]);
    assert_eq!(world.notable, []);
}

#[test]
fn baseline_replaces_events_deleted_by_retention() {
    for (trimmed, first_owed) in [(90, 100), (100, 100), (90, 0)] {
        let mut world = World::new(Config::default());
        world.append(1, OWN, 100);
        world.log(1).trimmed = trimmed;
        world.log(1).owed = Some((first_owed, 100, Moment(0)));
        world.run(5_000);
        world.assert_level();
        assert_eq!(world.notable, [Effect::SendBaseline(RequestId(0), id(1))]);
    }
}

#[test]
fn blocked_conversations_stay_owed_and_do_not_hold_up_others() {
    let refused = (
        Answer::Refused("no".to_owned()),
        Blockage::Refused("no".to_owned()),
    );
    for (answer, blockage) in [refused, (Answer::Missing, Blockage::Incomplete)] {
        let mut world = World::new(small_windows());
        for number in 0..100 {
            world.append(number, OWN, 1);
            world.log(number).answer = (number != 50).then(|| answer.clone());
        }
        world.run(60_000);
        assert_eq!(world.logs.values().filter(|log| log.owed.is_some()).count(), 99);
        assert_eq!(world.log(50).at_peer, 1);
        assert!(world.notable.contains(&Effect::Blocked(id(0), blockage)));
        let attempts = world
            .sent
            .iter()
            .filter(|(_, _, conversation, _)| *conversation == id(0));
        assert!(attempts.count() < 40, "retries back off");
        world.logs.values_mut().for_each(|log| log.answer = None);
        world.run(20_000);
        world.assert_level();
    }
}

#[test]
fn backlog_is_bounded_and_does_not_delay_live_traffic() {
    let by_bytes = Window {
        bytes: 50 * BODY.len(),
        ..small_windows().backlog
    };
    for (backlog, limit) in [(small_windows().backlog, 200), (by_bytes, 50)] {
        let mut world = World::new(Config {
            backlog,
            ..small_windows()
        });
        (0..100).for_each(|number| world.append(number, OWN, 30));
        world.now = Moment(10_000);
        world.run(1_000);
        world.append(999, OWN, 1);
        world.run(20);
        let live = world
            .sent
            .iter()
            .filter(|(_, stream, ..)| *stream == Stream::Live);
        assert_eq!(live.map(|(_, _, id, _)| *id).collect::<Vec<_>>(), [id(999)]);
        world.run(40_000);
        world.assert_level();
        assert_eq!(world.most_unanswered, limit + 1);
        assert_eq!(world.shipments().concat().len(), 3_001);
    }
}

#[test]
fn windows_allow_a_backlog_of_100_000_in_30_seconds() {
    for (conversations, events) in [(1, 100_000), (1_000, 100)] {
        let mut world = World::new(Config::default());
        (0..conversations).for_each(|number| world.append(number, OWN, events));
        world.now = Moment(10_000);
        world.run(30_000);
        world.assert_level();
    }
}

#[test]
fn unanswered_stream_is_closed_and_its_events_are_sent_again() {
    let mut world = World::new(Config::default());
    world.is_cut = true;
    world.append(1, OWN, 2);
    world.run(14_000);
    world.is_cut = false;
    world.run(2_000);
    world.assert_level();
    assert_eq!(world.notable, [Effect::Disconnect(Stream::Live)]);

    world.is_cut = true;
    world.append(1, OWN, 1);
    world.run(100);
    world.is_cut = false;
    world.handle(Event::Disconnected(Stream::Live));
    world.run(1_000);
    world.assert_level();
}

#[test]
fn busy_conversations_take_turns() {
    let mut world = World::new(small_windows());
    for _ in 0..200 {
        (0..40).for_each(|number| world.append(number, OWN, 1));
        world.run(100);
    }
    assert!(world.logs.values().all(|log| log.at_peer > 100));
    world.run(10_000);
    world.assert_level();
}
