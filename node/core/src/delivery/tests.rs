mod locations;

use bytes::Bytes;
use imbl::OrdSet;

use super::*;
use crate::conversation::EntryKind;
use crate::cursor_sets::CursorSets;
use crate::fixture::{account, node, view, view_with_leaving};
use crate::id::{DeviceClass, Generation, MessageKey};
use crate::presence::SessionEntry;
use crate::time::Moment;

fn committed() -> Committed {
    let entry = Entry {
        seq: Seq(3),
        mid: None,
        kind: EntryKind::Message,
        key: MessageKey([1; 16]),
        sender: account("a"),
        sender_class: DeviceClass(1),
        client_id: None,
        timestamp_ns: 1,
        audience: Vec::new(),
        body: Bytes::new(),
    };
    Committed {
        conversation: ConversationId([1; 16]),
        members: OrdSet::new(),
        removals: None,
        others: vec![account("b")],
        entries: vec![(Arc::new(entry), SessionId(1))],
        erased: Vec::new(),
        cursors: vec![MemberCursor {
            account: account("b"),
            class: DeviceClass(1),
            cursor: Seq(2),
        }],
    }
}

fn session(number: u64, at: &str) -> SessionEntry {
    SessionEntry {
        session: SessionId(number),
        node: node(at),
        class: DeviceClass(1),
        generation: Generation(1),
        logged_in_ms: 1,
        sessions_max: 0,
        foreign: None,
    }
}

struct Rig {
    delivery: Delivery,
    now: u64,
}

impl Rig {
    fn new() -> Self {
        Self {
            delivery: Delivery::new(Config::default(), node("n0"), view(&["n0"])),
            now: 0,
        }
    }

    fn event(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.delivery.handle(Moment(self.now), event, &mut effects);
        effects
    }

    fn ask(&mut self) -> u64 {
        let effects = self.event(Event::Committed(vec![committed()]));
        request(&effects)
    }

    fn timer(&mut self) -> Vec<Effect> {
        self.now = self.delivery.deadline().unwrap().0;
        self.event(Event::Timer)
    }
}

fn request(effects: &[Effect]) -> u64 {
    match effects {
        [Effect::Ask { request, .. }] => *request,
        other => panic!("{other:?}"),
    }
}

fn pushes(effects: &[Effect]) -> &[Push] {
    match effects {
        [Effect::Send { pushes, .. }] => pushes,
        other => panic!("{other:?}"),
    }
}

fn session_of(push: &Push) -> SessionId {
    match &push.to {
        Addressee::Session(session) => *session,
        other => panic!("{other:?}"),
    }
}

#[test]
fn room_goes_to_serving_and_draining_nodes_if_that_is_cheaper() {
    let route = |members: usize| {
        let mut rig = Rig::new();
        rig.event(Event::ViewChanged(view_with_leaving(&["n0"], &["n1", "n2"])));
        let since = Seq(0);
        let accounts = Vec::new();
        let room = Committed {
            members: (0..members).map(|number| account(&number.to_string())).collect(),
            removals: Some(Arc::new(Removals { since, accounts })),
            others: Vec::new(),
            ..committed()
        };
        let effects = rig.event(Event::Committed(vec![room]));
        Vec::from_iter(effects.iter().map(|effect| match effect {
            Effect::Ask { .. } => "lookup",
            Effect::Send { pushes, .. } if matches!(pushes[0].to, Addressee::Room { .. }) => "room",
            Effect::Send { .. } => "accounts",
        }))
    };
    assert_eq!(route(1), ["lookup"]);
    assert_eq!([route(2), route(100)], [["accounts"; 3]; 2]);
    assert_eq!(route(101), ["room"; 3]);
}

#[test]
fn found_session_gets_the_entries_and_its_cursor() {
    let mut rig = Rig::new();
    let request = rig.ask();
    let lookups = vec![Lookup::Found(vec![session(2, "n0"), session(3, "gone")])];
    let effects = rig.event(Event::Answered { request, lookups });
    let pushes = pushes(&effects);
    assert_eq!(pushes.len(), 1);
    assert_eq!(
        (session_of(&pushes[0]), pushes[0].cursor),
        (SessionId(2), Some(Seq(2)))
    );
    assert_eq!(rig.delivery.pending(), 0);
}

#[test]
fn sessions_in_other_data_centers_get_nothing() {
    let mut rig = Rig::new();
    let request = rig.ask();
    let foreign = SessionEntry {
        foreign: crate::fixture::foreign(),
        ..session(2, "n0")
    };
    let lookups = vec![Lookup::Found(vec![foreign])];
    assert_eq!(rig.event(Event::Answered { request, lookups }), []);
    assert_eq!(rig.delivery.pending(), 0);
}

#[test]
fn draining_node_receives_pushes_while_it_has_sessions() {
    let mut rig = Rig::new();
    rig.event(Event::ViewChanged(view_with_leaving(&["n0"], &["n1"])));
    let request = rig.ask();
    let lookups = vec![Lookup::Found(vec![session(2, "n1")])];
    let effects = rig.event(Event::Answered { request, lookups });
    assert!(matches!(&effects[..], [Effect::Send { to, .. }] if *to == node("n1")));
}

#[test]
fn push_carries_the_shared_cursor() {
    let config = Config {
        cursor_sets: CursorSets::shared(&[vec![1, 4]]),
        ..Config::default()
    };
    let mut rig = Rig {
        delivery: Delivery::new(config, node("n0"), view(&["n0"])),
        now: 0,
    };
    let request = rig.ask();
    let [mut sharing, mut other] = [2, 3].map(|number| session(number, "n0"));
    sharing.class = DeviceClass(4);
    other.class = DeviceClass(5);
    let lookups = vec![Lookup::Found(vec![sharing, other])];
    let effects = rig.event(Event::Answered { request, lookups });
    let cursors: Vec<_> = pushes(&effects).iter().map(|push| push.cursor).collect();
    assert_eq!(cursors, [Some(Seq(2)), Some(Seq(0))]);
}

#[test]
fn entry_erased_during_a_lookup_is_not_delivered() {
    let mut rig = Rig::new();
    let request = rig.ask();
    let revoke = Committed {
        erased: vec![Seq(3)],
        entries: Vec::new(),
        ..committed()
    };
    rig.event(Event::Committed(vec![revoke]));
    let lookups = vec![Lookup::Found(vec![session(2, "n0")])];
    let effects = rig.event(Event::Answered { request, lookups });
    let kinds: Vec<EntryKind> = pushes(&effects)[0]
        .entries
        .iter()
        .map(|entry| entry.kind)
        .collect();
    assert_eq!(kinds, [EntryKind::Tombstone]);
}

#[test]
fn sending_session_gets_no_push() {
    let mut rig = Rig::new();
    let request = rig.ask();
    let lookups = vec![Lookup::Found(vec![session(1, "n0")])];
    assert_eq!(rig.event(Event::Answered { request, lookups }), []);
}

#[test]
fn unknown_result_is_retried_without_duplicate_pushes() {
    let mut rig = Rig::new();
    let first = rig.ask();
    let lookups = vec![Lookup::Unknown {
        seen: vec![session(2, "n0")],
    }];
    assert_eq!(
        pushes(&rig.event(Event::Answered {
            request: first,
            lookups
        }))
        .len(),
        1
    );
    let second = request(&rig.timer());
    let lookups = vec![Lookup::Found(vec![session(2, "n0"), session(4, "n0")])];
    let effects = rig.event(Event::Answered {
        request: second,
        lookups,
    });
    let sessions: Vec<SessionId> = pushes(&effects).iter().map(session_of).collect();
    assert_eq!(sessions, [SessionId(4)]);
}

#[test]
fn lookup_is_abandoned_at_the_retry_limit() {
    let mut rig = Rig::new();
    let mut request_number = rig.ask();
    let mut asks = 1;
    loop {
        rig.event(Event::AskFailed {
            request: request_number,
        });
        if rig
            .delivery
            .deadline()
            .is_none_or(|_| rig.delivery.pending() == 0)
        {
            break;
        }
        let effects = rig.timer();
        if let [Effect::Ask { request, .. }] = effects[..] {
            request_number = request;
            asks += 1;
        }
    }
    assert_eq!(asks, Config::default().max_asks);
}

#[test]
fn an_owner_that_left_the_view_is_not_waited_for() {
    let mut rig = Rig::new();
    rig.ask();
    let effects = rig.event(Event::ViewChanged(view(&["n1"])));
    assert!(matches!(&effects[..], [Effect::Ask { to, .. }] if *to == node("n1")));
}

#[test]
fn memory_is_bounded() {
    let config = Config {
        max_pending: 1,
        ..Config::default()
    };
    let mut rig = Rig {
        delivery: Delivery::new(config, node("n0"), view(&["n0"])),
        now: 0,
    };
    rig.ask();
    assert_eq!(rig.event(Event::Committed(vec![committed()])), []);
    assert_eq!(rig.delivery.pending(), 1);
}

#[test]
fn large_room_uses_bounded_lookups_and_one_batch_per_node() {
    const MEMBERS: usize = 100_000;
    const ONLINE: usize = 20;
    let members: Vec<AccountId> = (0..MEMBERS)
        .map(|number| account(&format!("{number:06}")))
        .collect();
    let config = Config::default();
    let mut delivery = Delivery::new(config, node("n0"), view(&["n0", "n1", "n2"]));
    let room = Committed {
        members: members.into_iter().collect(),
        others: vec![account("removed")],
        cursors: Vec::new(),
        ..committed()
    };
    let mut effects = Vec::new();
    delivery.handle(Moment(0), Event::Committed(vec![room]), &mut effects);
    let asked: Vec<(u64, Vec<AccountId>)> = effects
        .into_iter()
        .map(|effect| match effect {
            Effect::Ask {
                request, accounts, ..
            } => (request, accounts),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(
        asked.iter().map(|(_, accounts)| accounts.len()).sum::<usize>(),
        MEMBERS + 1
    );
    let mut reached = 0;
    for (request, accounts) in asked {
        assert!(accounts.len() <= config.max_accounts_per_ask);
        let lookups = (0..accounts.len()).map(|place| match place {
            0..ONLINE => Lookup::Found(vec![session(1_000 * request + place as u64, "n1")]),
            _ => Lookup::Nobody,
        });
        let lookups = lookups.collect();
        let mut effects = Vec::new();
        delivery.handle(Moment(1), Event::Answered { request, lookups }, &mut effects);
        let [Effect::Send { pushes, .. }] = &effects[..] else {
            panic!("{} effects", effects.len());
        };
        assert!(pushes.iter().all(|push| push.cursor.is_none()));
        reached += pushes.len();
    }
    assert!(reached >= ONLINE, "{reached}");
    assert_eq!(delivery.pending(), 0);
}
