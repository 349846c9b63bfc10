use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

const BYTES_MAX: usize = 12_000;
const IDLE_MS: u64 = 15_000;
const DURATION_MS: u64 = 40_000;
const PER_SECOND: u32 = 2;

#[derive(Debug, Clone)]
enum Step {
    /// Repeats this many characters of the text, then adds more.
    Append(usize, String),
    Gap,
    Contradict,
    Check {
        took_ms: u64,
        sessions: BTreeSet<u64>,
    },
    Wait(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let sessions = prop::collection::btree_set(0_u64..3, 0..=3);
    prop_oneof![
        6 => (0_usize..3, "[aé世🙂]{0,4}").prop_map(|(repeated, text)| Step::Append(repeated, text)),
        1 => (0_usize..2_000).prop_map(|count| Step::Append(0, "世".repeat(count))),
        1 => Just(Step::Gap),
        1 => Just(Step::Contradict),
        5 => (0_u64..2_400, sessions).prop_map(|(took_ms, sessions)| Step::Check { took_ms, sessions }),
        3 => prop_oneof![0_u64..700, 0_u64..11_000].prop_map(Step::Wait),
    ]
}

/// A stream, and what its writer and its recipients know.
struct World {
    stream: Stream<u64>,
    now: Moment,
    started: Moment,
    last_written: Moment,
    written: String,
    /// When the last check began, and whom the last timely one found.
    check: (Moment, BTreeSet<u64>),
    views: BTreeMap<u64, String>,
    /// When new text, and when any piece, went to all recipients.
    sends: Vec<Moment>,
    last_piece: Moment,
}

impl World {
    fn new() -> Self {
        let now = Moment(10_000);
        let config = Config {
            bytes_max: BYTES_MAX,
            idle_ms: IDLE_MS,
            duration_ms: DURATION_MS,
            rate: Rate::per_second(PER_SECOND),
            is_moderated: false,
        };
        Self {
            stream: Stream::new(config, now),
            now,
            started: now,
            last_written: now,
            written: String::new(),
            check: (Moment(0), BTreeSet::new()),
            views: BTreeMap::new(),
            sends: Vec::new(),
            last_piece: now,
        }
    }

    fn is_permitted(&self) -> bool {
        self.stream.ending().is_none() && self.now.since_ms(self.check.0) < CHECK_VALID_MS
    }

    fn deliver(&mut self, effects: Vec<Effect<u64>>) {
        for effect in effects {
            match effect {
                Effect::Discard(sessions) => {
                    for session in sessions {
                        assert!(self.views.remove(&session).is_some());
                    }
                }
                Effect::Piece { to, offset, text } => {
                    assert!(self.is_permitted() && text.len() <= PIECE_BYTES_MAX);
                    if to.is_none() {
                        self.last_piece = self.now;
                        // A large piece is split, and only its last part counts.
                        if !text.is_empty() && offset + text.len() == self.written.len() {
                            self.sends.push(self.now);
                        }
                    }
                    for session in to.unwrap_or_else(|| self.check.1.iter().copied().collect()) {
                        let view = self.views.entry(session).or_default();
                        assert_eq!(view.len(), offset, "no gap and no duplicate");
                        view.push_str(&text);
                    }
                }
            }
        }
    }

    fn append(&mut self, repeated: usize, more: &str) {
        let starts = self.written.char_indices().rev().take(repeated);
        let offset = starts.last().map_or(self.written.len(), |(start, _)| start);
        let piece = format!("{}{more}", &self.written[offset..]);
        let mut ending = self.stream.ending();
        let mut effects = Vec::new();
        if ending.is_none() {
            self.last_written = self.now;
            self.written.push_str(more);
            ending = (self.written.len() > BYTES_MAX).then_some(Ending::TooLarge);
            self.written.truncate(self.written.floor_char_boundary(BYTES_MAX));
        }
        let result = self.stream.append(self.now, (offset, &piece), &mut effects);
        assert_eq!(result.err(), ending.map(Rejection::Ended));
        self.deliver(effects);
    }

    fn reject(&mut self, offset: usize) {
        let expected = self.stream.ending().map(Rejection::Ended);
        let expected = Err(expected.unwrap_or(Rejection::Mismatch(self.written.len())));
        assert_eq!(
            self.stream.append(self.now, (offset, "x"), &mut Vec::new()),
            expected
        );
        assert_eq!(self.stream.finish(Some(self.written.len() + 1)), expected);
    }

    fn check(&mut self, took_ms: u64, sessions: BTreeSet<u64>) {
        let since = Moment(self.now.0 - took_ms);
        let mut effects = Vec::new();
        let recipients = sessions.iter().map(|id| (SessionId(*id), *id)).collect();
        self.stream.checked(self.now, (since, recipients), &mut effects);
        self.check.0 = since;
        if self.is_permitted() {
            self.check.1 = sessions;
        }
        self.deliver(effects);
    }

    fn wait(&mut self, duration_ms: u64) {
        let until = self.now.plus_ms(duration_ms);
        let was_open = self.stream.ending().is_none();
        while let Some(deadline) = self.stream.deadline().filter(|deadline| *deadline <= until) {
            assert!(deadline > self.now, "the timer would spin");
            let mut effects = Vec::new();
            self.now = deadline;
            self.stream.timer(self.now, &mut effects);
            self.deliver(effects);
        }
        self.now = until;
        let limits = [
            (self.started.plus_ms(DURATION_MS), Ending::TooLong),
            (self.last_written.plus_ms(IDLE_MS), Ending::Idle),
        ];
        let first = limits.into_iter().min_by_key(|(moment, _)| *moment);
        let expected = first.filter(|(moment, _)| *moment <= until);
        assert!(!was_open || self.stream.ending() == expected.map(|(_, ending)| ending));
    }

    fn verify(&self) {
        assert_eq!(self.stream.text(), self.written);
        for (session, view) in &self.views {
            assert!(self.check.1.contains(session) && self.written.starts_with(view));
        }
        let recent = self.sends.iter().filter(|sent| self.now.since_ms(**sent) < 1_000);
        assert!(recent.count() <= 2 * PER_SECOND as usize);
        if !self.is_permitted() || self.written.is_empty() {
            return;
        }
        let quiet_ms = self.now.since_ms(self.last_piece);
        assert!(quiet_ms < KEEPALIVE_MS);
        if quiet_ms >= 1_000 / u64::from(PER_SECOND) {
            let is_current = |session| self.views.get(session) == Some(&self.written);
            assert!(self.check.1.iter().all(is_current), "only the rate delays text");
        }
    }
}

proptest! {
    #[test]
    fn permitted_recipients_follow_the_text_within_the_limits(steps in prop::collection::vec(step(), 1..60)) {
        let mut world = World::new();
        for step in steps {
            match step {
                Step::Append(repeated, text) => world.append(repeated, &text),
                Step::Gap => world.reject(world.written.len() + 1),
                Step::Contradict if world.written.is_empty() => {}
                Step::Contradict => world.reject(world.written.len() - 1),
                Step::Check { took_ms, sessions } => world.check(took_ms, sessions),
                Step::Wait(duration_ms) => world.wait(duration_ms),
            }
            world.verify();
        }
        let earlier = world.stream.ending();
        prop_assert_eq!(world.stream.finish(Some(world.written.len())).is_ok(), earlier.is_none());
        world.stream.end(Ending::Disconnected);
        prop_assert_eq!(world.stream.ending(), earlier.or(Some(Ending::Finished)));
        let mut effects = Vec::new();
        world.stream.close(false, &mut effects);
        world.deliver(effects);
        prop_assert!(world.views.is_empty());
    }
}

#[test]
fn moderated_stream_sends_only_approved_text() {
    let config = Config {
        bytes_max: 12,
        idle_ms: IDLE_MS,
        duration_ms: DURATION_MS,
        rate: None,
        is_moderated: true,
    };
    let now = Moment(1);
    let mut effects = Vec::new();
    let mut stream = Stream::new(config, now);
    let sessions = |count: u64| (now, (0..count).map(|id| (SessionId(id), id)).collect());
    stream.checked(now, sessions(1), &mut effects);
    stream.append(now, (0, "oh darn it"), &mut effects).unwrap();
    for text in ["oh ", "oh dar"] {
        stream.approve(now, text.to_owned(), &mut effects);
    }
    stream.checked(now, sessions(2), &mut effects);
    stream.approve(now, "oh [removed] it".to_owned(), &mut effects);
    let piece = |to: Option<Vec<u64>>, offset, text: &str| {
        let text = text.to_owned();
        Effect::Piece { to, offset, text }
    };
    let expected = [
        piece(None, 0, "oh "),
        piece(None, 3, "dar"),
        piece(Some(vec![1]), 0, "oh dar"),
        Effect::Discard(vec![0, 1]),
        piece(None, 0, "oh [removed]"),
    ];
    assert_eq!(effects, expected);
    assert_eq!(stream.text(), "oh darn it");
}

#[test]
fn batch_holds_back_an_unfinished_word() {
    let unspaced = "文".repeat(11);
    assert_eq!(batch("a tur", true), "a ");
    assert_eq!(batch("a tur", false), "a tur");
    assert_eq!(batch(&unspaced, true), unspaced);
}
