//! The cache limits hold when nothing is idle.

use super::*;

const LIMITS: fn() -> Config = || Config {
    max_conversations: 4,
    max_room_members_held: 1_000,
    ..Config::default()
};

fn open(rig: &mut Rig, peer: &str) -> Vec<Effect> {
    rig.event(Event::Open {
        from: node("n1"),
        lane: lane(peer),
        attempt: 1,
        tenure: Tenure(5),
    })
}

fn load_of(effects: &[Effect]) -> RequestId {
    let load = effects.iter().find_map(|effect| match effect {
        Effect::Load { request, .. } => Some(*request),
        _ => None,
    });
    load.unwrap_or_else(|| panic!("no load: {effects:?}"))
}

/// Opens a conversation that turns out to have 600 members.
fn open_room(rig: &mut Rig, peer: &str) -> Vec<Effect> {
    let request = load_of(&open(rig, peer));
    let found = Some(vec![Load::Room {
        version: Version(0),
        members: (0..600).map(|number| account(&number.to_string())).collect(),
        members_since: Seq(0),
    }]);
    rig.event(Event::Loaded { request, found })
}

fn is_busy(effects: &[Effect]) -> bool {
    matches!(
        effects,
        [Effect::OpenRefused {
            reason: OpenRefusal::Busy,
            ..
        }]
    )
}

#[test]
fn conversation_beyond_the_limit_is_refused_while_all_are_in_use() {
    let mut rig = Rig::new(LIMITS(), HomePlacement::PerConversation);
    for peer in ["b", "c", "d", "e"] {
        assert!(!is_busy(&open(&mut rig, peer)));
    }
    for peer in ["f", "g"] {
        assert!(is_busy(&open(&mut rig, peer)));
    }
    assert_eq!(rig.home.conversations(), 4);
}

#[test]
fn conversations_that_wait_for_a_failing_database_make_room() {
    let mut rig = Rig::new(LIMITS(), HomePlacement::PerConversation);
    let request = load_of(&open(&mut rig, "b"));
    rig.event(Event::Loaded { request, found: None });
    for peer in 0..100 {
        rig.now += 1;
        let peer = peer.to_string();
        let refuses_it = |effect: &Effect| matches!(effect, Effect::OpenRefused { lane: refused, .. } if *refused == lane(&peer));
        assert!(!open(&mut rig, &peer).iter().any(refuses_it));
        assert!(rig.home.conversations() <= 4);
    }
}

#[test]
fn room_beyond_the_member_limit_is_refused_until_another_is_idle() {
    let mut rig = Rig::new(LIMITS(), HomePlacement::PerConversation);
    open_room(&mut rig, "b");
    let (request, batches) = batch(&rig.submit("b", 0, 1));
    assert!(is_busy(&open_room(&mut rig, "c")));
    assert_eq!(rig.home.conversations(), 1);

    rig.done(request, commit(&batches));
    assert!(matches!(open_room(&mut rig, "c")[..], [Effect::Opened { .. }]));
    assert_eq!(rig.home.conversations(), 1);
}
