//! The audience of one room, on nodes whose messages and reads the test delivers, delays or loses.

#![allow(clippy::unwrap_used, clippy::panic, reason = "the helpers of tests")]

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use tim_core::conversation::{
    Entry, EntryKind, Mandates, QuietRuns, Relation, Room, RoomProfile, RoomSettings, Standing,
};
use tim_core::id::{
    AccountId, ConversationId, DeviceClass, Generation, MessageKey, NodeName, RoomId, Seq, SessionId, Version,
};
use tim_core::placement::room_conversation;
use tim_core::stream::audience::{Commit, Effect, Ending, Event, Message, News, RoomRead, Snapshot};
use tim_core::stream::{self, Config, Streams};
use tim_core::time::Moment;
use tim_core::view::{NodeInfo, View};

/// The home of the room.
const HOME: usize = 0;
const BANNED: Standing = Standing {
    room: Relation::Blocked,
    account: Relation::None,
};

/// What a session has been told, apart from counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Told {
    Admitted,
    Refused(Ending),
    Entry(u64),
    Reload,
    Ended(Ending),
}

struct Cluster {
    now: Moment,
    names: Vec<NodeName>,
    nodes: Vec<Streams>,
    /// The inputs that are on their way, each with its node.
    inputs: VecDeque<(usize, stream::Event)>,
    /// The node that no commit reaches.
    cut_off: Option<usize>,
    /// The room in the database, while it has an audience.
    room: Option<Arc<Room>>,
    version: Version,
    rewind_epoch: u64,
    standings: HashMap<AccountId, Standing>,
    reads: usize,
    commits_sent: usize,
    effects: Vec<Effect>,
}

fn room_id() -> RoomId {
    RoomId::new("stage").unwrap()
}

fn conversation() -> ConversationId {
    room_conversation(&room_id())
}

fn account(name: &str) -> AccountId {
    AccountId::new(name).unwrap()
}

fn view(names: &[NodeName]) -> Arc<View> {
    let info = |name: &NodeName| NodeInfo {
        name: name.clone(),
        zone: String::new(),
        boot_generation: Generation(1),
    };
    Arc::new(View::new(names.iter().map(info).collect()))
}

impl Cluster {
    fn new(count: usize) -> Self {
        let names = Vec::from_iter((0..count).map(|number| NodeName::new(format!("n{number}")).unwrap()));
        let all = view(&names);
        let node =
            |name: &NodeName| Streams::new(Config::default(), name.clone(), Arc::clone(&all), Moment(0));
        let room = Room {
            id: room_id(),
            private: true,
            founder: AccountId::system(),
            managers: Vec::new(),
            members: 0,
            members_since: Seq(0),
            quiet: QuietRuns::default(),
            cancelled: false,
            created_ns: 0,
            profile: RoomProfile::default(),
            settings: RoomSettings::default(),
            mandates: Mandates::default(),
        };
        Self {
            now: Moment(0),
            nodes: names.iter().map(node).collect(),
            names,
            inputs: VecDeque::new(),
            cut_off: None,
            room: Some(Arc::new(room)),
            version: Version(1),
            rewind_epoch: 0,
            standings: HashMap::new(),
            reads: 0,
            commits_sent: 0,
            effects: Vec::new(),
        }
    }

    /// Handles an event at once. What follows from it waits for [`Self::settle`].
    fn handle(&mut self, node: usize, event: stream::Event) {
        let mut effects = Vec::new();
        self.nodes[node].handle(self.now, event, &mut effects);
        for effect in effects {
            match effect {
                stream::Effect::Send { to, message } => self.send(node, &to, message),
                stream::Effect::Audience(effect) => self.perform(node, effect),
                other => panic!("there is no virtual room: {other:?}"),
            }
        }
    }

    fn send(&mut self, from: usize, to: &NodeName, message: stream::Message) {
        let to = self.names.iter().position(|name| name == to).unwrap();
        let is_commit = matches!(message, stream::Message::Audience(Message::Commit(_)));
        self.commits_sent += usize::from(is_commit);
        if to < self.nodes.len() && !(is_commit && self.cut_off == Some(to)) {
            let from = self.names[from].clone();
            self.inputs
                .push_back((to, stream::Event::Received { from, message }));
        }
    }

    /// A read returns the database as it is when the read begins.
    fn perform(&mut self, node: usize, effect: Effect) {
        let result = match effect {
            Effect::ReadRoom { ticket, .. } => {
                let found = self.room.clone().map(|room| Snapshot {
                    room,
                    version: self.version,
                    rewind_epoch: self.rewind_epoch,
                });
                Event::RoomRead(ticket, found.map_or(RoomRead::NoAudience, RoomRead::Found))
            }
            Effect::ReadStandings { ticket, .. } => {
                Event::StandingsRead(ticket, Some(self.standings.clone()))
            }
            other => return self.effects.push(other),
        };
        self.reads += 1;
        self.inputs.push_back((node, stream::Event::Audience(result)));
    }

    fn settle(&mut self) {
        while let Some((node, event)) = self.inputs.pop_front() {
            self.handle(node, event);
        }
    }

    fn pass_seconds(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now = self.now.plus_ms(1_000);
            for node in 0..self.nodes.len() {
                self.handle(node, stream::Event::Timer);
            }
            self.settle();
        }
    }

    fn attend(&mut self, node: usize, session: u64, name: Option<&str>) {
        let event = Event::Attend {
            session: SessionId(session),
            room: room_id(),
            account: name.map(account),
        };
        self.handle(node, stream::Event::Audience(event));
    }

    /// Commits a message, whose `seq` is the new version, together with a change.
    fn commit_with(&mut self, change: impl FnOnce(&mut Commit)) {
        self.version = self.version.next();
        let mut commit = Commit::empty(conversation(), self.version);
        commit.entries.push(Arc::new(Entry {
            seq: Seq(self.version.0),
            mid: None,
            kind: EntryKind::RoomMessage,
            key: MessageKey([1; 16]),
            sender: account("teacher"),
            sender_class: DeviceClass(1),
            client_id: None,
            timestamp_ns: 1,
            audience: Vec::new(),
            body: Bytes::new(),
        }));
        change(&mut commit);
        self.handle(HOME, stream::Event::Audience(Event::Committed(Arc::new(commit))));
    }

    fn post(&mut self) {
        self.commit_with(|_| {});
        self.settle();
    }

    fn change_standing(&mut self, name: &str, standing: Standing) {
        self.standings.insert(account(name), standing);
        self.commit_with(|commit| commit.concerned.push(account(name)));
    }

    fn told(&self, session: u64) -> Vec<Told> {
        let session = SessionId(session);
        let mut told = Vec::new();
        for effect in &self.effects {
            match effect {
                Effect::Admitted(admission) if admission.session == session => {
                    told.extend(admission.is_answer.then_some(Told::Admitted));
                    told.extend(admission.has_missed.then_some(Told::Reload));
                }
                Effect::Refused(refused, ending) if *refused == session => told.push(Told::Refused(*ending)),
                Effect::Notify { news, to, .. } if to.contains(&session) => match news {
                    News::Entries(entries) => {
                        told.extend(entries.iter().map(|entry| Told::Entry(entry.seq.0)));
                    }
                    News::Ended(ending) => told.push(Told::Ended(*ending)),
                    News::Changed | News::Pins | News::Viewers(_) => {}
                },
                _ => {}
            }
        }
        told
    }

    /// Returns the last count that a session has been told.
    fn viewers(&self, session: u64) -> Option<u32> {
        self.effects.iter().rev().find_map(|effect| match effect {
            Effect::Notify {
                news: News::Viewers(viewers),
                to,
                ..
            } if to.contains(&SessionId(session)) => Some(*viewers),
            _ => None,
        })
    }
}

#[test]
fn home_sends_each_message_15_times_for_100_000_watchers_on_16_nodes() {
    const WATCHERS: usize = 100_000;
    const MESSAGES: usize = 3;
    let mut cluster = Cluster::new(16);
    for session in 0..WATCHERS {
        cluster.attend(session % 16, session as u64, None);
    }
    cluster.settle();
    assert_eq!(cluster.reads, 16);
    for _ in 0..MESSAGES {
        cluster.post();
    }
    assert_eq!(cluster.commits_sent, 15 * MESSAGES);
    let deliveries = cluster.effects.iter().map(|effect| match effect {
        Effect::Notify {
            news: News::Entries(entries),
            to,
            ..
        } => entries.len() * to.len(),
        _ => 0,
    });
    assert_eq!(deliveries.sum::<usize>(), WATCHERS * MESSAGES);
    cluster.pass_seconds(2);
    assert_eq!(cluster.viewers(7), Some(100_000));
}

#[test]
fn counts_and_copies_follow_the_sessions_and_the_nodes() {
    let mut cluster = Cluster::new(4);
    cluster.standings.insert(account("teacher"), Standing::MEMBER);
    cluster.attend(HOME, 1, Some("teacher"));
    for (node, session) in [(1, 2), (1, 3), (2, 4), (3, 5)] {
        cluster.attend(node, session, None);
        cluster.settle();
    }
    cluster.pass_seconds(4);
    assert_eq!([cluster.viewers(1), cluster.viewers(4)], [Some(5); 2]);

    cluster.nodes.pop();
    cluster.handle(2, stream::Event::SessionClosed(SessionId(4)));
    let left = view(&cluster.names[..3]);
    for node in 0..3 {
        cluster.handle(node, stream::Event::ViewChanged(Arc::clone(&left)));
    }
    cluster.pass_seconds(2);
    assert_eq!(cluster.viewers(1), Some(3));
    cluster.post();
    assert_eq!(cluster.commits_sent, 1);
    assert_eq!(cluster.told(1), [Told::Admitted], "a member has its own delivery");
    assert_eq!(cluster.told(2), [Told::Admitted, Told::Entry(2)]);
    assert_eq!(cluster.nodes[2].attending(), 0);
}

#[test]
fn lost_ban_ends_its_watcher_before_the_next_message_and_the_others_reload() {
    let mut cluster = Cluster::new(2);
    cluster.attend(1, 1, None);
    cluster.attend(1, 2, Some("troll"));
    cluster.settle();
    cluster.cut_off = Some(1);
    cluster.change_standing("troll", BANNED);
    cluster.cut_off = None;
    // The second one arrives during the read that the first one causes.
    cluster.commit_with(|_| {});
    let first = cluster.inputs.pop_front().unwrap();
    cluster.handle(first.0, first.1);
    let read = cluster.inputs.pop_front().unwrap();
    cluster.commit_with(|_| {});
    cluster.inputs.push_back(read);
    cluster.settle();
    cluster.post();
    assert_eq!(cluster.told(1), [Told::Admitted, Told::Reload, Told::Entry(5)]);
    assert_eq!(cluster.told(2), [Told::Admitted, Told::Ended(Ending::Banned)]);
}

#[test]
fn gap_that_no_commit_follows_is_found_and_so_is_a_rewind() {
    let mut cluster = Cluster::new(2);
    cluster.attend(1, 1, None);
    cluster.settle();
    cluster.post();
    cluster.pass_seconds(4);
    assert_eq!(cluster.told(1), [Told::Admitted, Told::Entry(2)]);
    cluster.cut_off = Some(1);
    cluster.post();
    cluster.pass_seconds(4);
    assert_eq!(cluster.told(1)[2..], [Told::Reload]);
    cluster.rewind_epoch += 1;
    cluster.pass_seconds(4);
    assert_eq!(cluster.told(1)[2..], [Told::Reload, Told::Reload]);
}

#[test]
fn ban_that_overtakes_the_read_of_a_standing_is_not_missed() {
    let mut cluster = Cluster::new(1);
    cluster.attend(HOME, 1, None);
    cluster.settle();
    cluster.attend(HOME, 2, Some("troll"));
    cluster.change_standing("troll", BANNED);
    cluster.settle();
    assert_eq!(cluster.told(1), [Told::Admitted, Told::Entry(2)]);
    assert_eq!(cluster.told(2), [Told::Refused(Ending::Banned)]);
}

#[test]
fn withdrawal_ends_all_sessions_before_the_messages_of_its_commit() {
    let mut cluster = Cluster::new(2);
    cluster.attend(1, 1, None);
    cluster.settle();
    cluster.room = None;
    cluster.commit_with(|commit| commit.ends_audience = true);
    cluster.settle();
    cluster.attend(1, 2, None);
    cluster.settle();
    assert_eq!(cluster.told(1), [Told::Admitted, Told::Ended(Ending::NoAudience)]);
    assert_eq!(cluster.told(2), [Told::Refused(Ending::NoAudience)]);
    cluster.post();
    assert_eq!((cluster.commits_sent, cluster.nodes[1].attending()), (1, 0));
}
