//! Every planted bug is found: what the checker does not find there it would not find in earnest.

use tim_simulator::{Mutation, Options, run};

/// Seeds within which each bug has to show itself.
const SEEDS: u64 = 200;

/// Runs seed after seed until the bug breaks one of the invariants it is expected to break.
#[track_caller]
fn is_found(mutation: Mutation, invariants: &[&str]) {
    let found = (1..=SEEDS).find(|seed| {
        let options = Options {
            mutation: Some(mutation),
            ..Options::new(*seed)
        };
        let violations = run(&options).violations;
        violations
            .iter()
            .any(|violation| invariants.contains(&violation.invariant))
    });
    assert!(found.is_some(), "{} in {SEEDS} seeds", mutation.name());
}

#[test]
#[ignore = "slow"]
fn acknowledging_before_the_commit_is_found() {
    is_found(Mutation::AcknowledgeBeforeCommit, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_home_that_retries_by_itself_is_found() {
    is_found(Mutation::RetryInHome, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_refusal_that_does_not_raise_the_version_is_found() {
    is_found(Mutation::RefuseWithoutVersion, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn asking_the_replica_that_follows_is_found() {
    is_found(Mutation::OtherReplica, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn remembering_that_nobody_is_there_is_found() {
    is_found(Mutation::NobodyCached, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn trusting_cached_sessions_is_found() {
    is_found(Mutation::LocationsTrusted, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn a_missed_gap_is_found() {
    is_found(Mutation::MissedGap, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn a_home_that_keeps_the_members_it_began_with_is_found() {
    is_found(Mutation::KeepMembers, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_session_that_begins_without_its_cursor_is_found() {
    is_found(Mutation::CursorWithoutBase, &["I1", "I2"]);
}

#[test]
#[ignore = "slow"]
fn live_messages_that_overtake_the_backlog_are_found() {
    is_found(Mutation::LiveBeforeBacklog, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_device_that_begins_where_others_are_each_time_is_found() {
    is_found(Mutation::ForgetClasses, &["I2"]);
}

#[test]
#[ignore = "slow"]
fn a_session_that_forgets_who_waits_for_an_echo_is_found() {
    is_found(Mutation::ForgetEchoes, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn a_frame_that_counts_for_what_is_still_on_its_way_is_found() {
    is_found(Mutation::BelieveAnyFrame, &["I2"]);
}

#[test]
#[ignore = "slow"]
fn a_target_opened_without_the_reverse_mark_is_found() {
    is_found(Mutation::LateReverseMark, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn ignoring_evictions_is_found() {
    is_found(Mutation::IgnoreEvictions, &["devices"]);
}

#[test]
#[ignore = "slow"]
fn a_missing_pre_authorisation_is_found() {
    is_found(Mutation::NeverVouch, &["rights"]);
}

#[test]
#[ignore = "slow"]
fn a_false_pre_authorisation_is_found() {
    is_found(Mutation::AlwaysVouch, &["rights"]);
}
