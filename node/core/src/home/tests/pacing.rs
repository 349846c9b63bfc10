use super::*;

/// Commits one message in each conversation, each in `took_ms`, and returns when the next transaction starts
/// after the last.
fn interval_after(peers: &[&str], took_ms: u64, idle_ms: u64) -> u64 {
    let mut config = Config::default();
    config.pacing.busy_conversations = 3;
    let mut rig = Rig::open(config, HomePlacement::PerConversation, &["b", "c", "d", "next"]);
    let mut started = 0;
    for (number, peer) in peers.iter().enumerate() {
        let index = peers[..number].iter().filter(|earlier| *earlier == peer).count();
        let effects = rig.submit(peer, index as u32, number as u8);
        let [
            Effect::RunBatch {
                request,
                conversations,
                ..
            },
        ] = &effects[..]
        else {
            panic!("{effects:?}")
        };
        started = rig.now;
        rig.now += took_ms;
        rig.done(*request, commit(conversations));
    }
    rig.now += idle_ms;
    if rig.submit("next", 0, 9).is_empty() {
        rig.now = rig.home.deadline().unwrap().0;
        assert!(matches!(rig.event(Event::Timer)[..], [Effect::RunBatch { .. }]));
    }
    rig.now - started
}

#[test]
fn only_a_database_with_many_active_conversations_is_paced() {
    let many = ["b", "c", "d"];
    let few = ["b", "c", "b", "c", "b"];
    assert_eq!(interval_after(&few, 4, 0), 4);
    assert_eq!(interval_after(&many, 0, 0), 2);
    assert_eq!(interval_after(&many, 4, 0), 8);
    assert_eq!(interval_after(&many, 15, 0), 20);
    assert_eq!(interval_after(&many, 4, 200), 204);
}

#[test]
fn sqlite_file_is_paced_from_five_times_the_load() {
    let mut pacing = crate::home::pacing::Pacing::default();
    let config = Config::default().pacing;
    for conversations in 1..=200 {
        pacing.count(Moment(0), None);
        let is_paced = |homes| pacing.interval_ms(Moment(0), (homes, 1), 1, &config) > 0;
        assert_eq!(is_paced(HomePlacement::PerConversation), conversations >= 40);
        assert_eq!(is_paced(HomePlacement::PerDatabase), conversations >= 200);
    }
}
