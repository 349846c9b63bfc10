use super::*;

fn open(rig: &mut Rig) -> Vec<Effect> {
    rig.event(Event::Open {
        from: node("n1"),
        lane: lane("b"),
        attempt: 1,
        tenure: Tenure(5),
    })
}

fn load(rig: &mut Rig, effects: &[Effect]) {
    let [Effect::Load { request, .. }] = *effects else {
        panic!("{effects:?}")
    };
    let found = Some(vec![Load::Version(Version(1))]);
    rig.event(Event::Loaded { request, found });
}

/// Runs a tenure every 250 ms for 3 s. Each ends in a conflict after `commits` commits. Returns the times of
/// the claims.
fn claims(commits: u32, result_of_claim: fn(&[ConversationBatch]) -> BatchResult) -> Vec<u64> {
    let mut rig = Rig::new(Config::default(), HomePlacement::PerDatabase);
    let mut times = Vec::new();
    for now in (0..3_000).step_by(250) {
        rig.now = now;
        let mut effects = open(&mut rig);
        if let [Effect::RunBatch { .. }] = effects[..] {
            let (request, claim) = batch(&effects);
            assert!(claim[0].is_claim());
            let relisted = rig.event(Event::MapChanged(map(HomePlacement::PerDatabase)));
            assert_eq!(relisted, [], "the load waits for the claim");
            times.push(now);
            effects = rig.done(request, result_of_claim(&claim));
        }
        load(&mut rig, &effects);
        for index in 0..commits {
            let (request, batches) = batch(&rig.submit("b", index, 1));
            rig.done(request, commit(&batches));
        }
        let (request, _) = batch(&rig.submit("b", commits, 2));
        let conflict = ConversationOutcome::Conflict { known: vec![None] };
        rig.done(request, BatchResult::Committed(vec![conflict]));
    }
    times
}

#[test]
fn home_claims_a_conversation_after_each_second_of_conflicts() {
    assert_eq!(claims(0, commit), [1_250, 2_500]);
    assert_eq!(claims(0, |_| BatchResult::Failed), [1_250, 2_500]);
}

#[test]
fn home_that_commits_between_conflicts_claims_nothing() {
    assert!(claims(1, commit).is_empty());
}
