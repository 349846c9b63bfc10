//! Checks that every planted bug is found. A checker that misses one would miss a real bug too.

use tim_simulator::{Mutation, Options, run};

/// Seeds within which each planted bug must be found.
const SEEDS: u64 = 200;

/// Runs seeds until the bug violates one of the expected invariants.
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
fn conflict_retry_in_the_home_is_found() {
    is_found(Mutation::RetryInHome, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_refusal_that_does_not_raise_the_version_is_found() {
    is_found(Mutation::RefuseWithoutVersion, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn lookup_on_the_secondary_replica_is_found() {
    is_found(Mutation::OtherReplica, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn caching_an_empty_lookup_is_found() {
    is_found(Mutation::NobodyCached, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn trusting_cached_sessions_is_found() {
    is_found(Mutation::LocationsTrusted, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn ignoring_gaps_in_the_journal_is_found() {
    is_found(Mutation::IgnoredGaps, &["I2", "I4"]);
}

#[test]
#[ignore = "slow"]
fn a_missing_head_is_found() {
    is_found(Mutation::MissingHead, &["I2", "I4"]);
}

#[test]
#[ignore = "slow"]
fn a_removed_members_copy_is_found() {
    is_found(Mutation::IgnoredRemovals, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn stale_room_member_list_is_found() {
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
fn treating_known_devices_as_new_is_found() {
    is_found(Mutation::ForgetClasses, &["I2"]);
}

#[test]
#[ignore = "slow"]
fn dropped_echo_is_found() {
    is_found(Mutation::ForgetEchoes, &["I4"]);
}

#[test]
#[ignore = "slow"]
fn treating_any_frame_as_a_confirmation_is_found() {
    is_found(Mutation::BelieveAnyFrame, &["I2"]);
}

#[test]
#[ignore = "slow"]
fn a_target_opened_without_the_reverse_mark_is_found() {
    is_found(Mutation::LateReverseMark, &["I1"]);
}

#[test]
#[ignore = "slow"]
fn a_fence_that_is_read_without_its_lock_is_found() {
    is_found(Mutation::FenceWithoutLock, &["I9"]);
}

#[test]
#[ignore = "slow"]
fn removing_a_newer_change_record_is_found() {
    is_found(Mutation::ChangesAsLog, &["I9"]);
}

#[test]
#[ignore = "slow"]
fn a_copier_of_an_older_term_is_found() {
    is_found(Mutation::StaleCopier, &["I9"]);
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

#[test]
#[ignore = "slow"]
fn keeping_the_homes_of_a_cut_off_node_is_found() {
    is_found(Mutation::IgnoredCutoffs, &["I18"]);
}

#[test]
#[ignore = "slow"]
fn moving_duties_in_an_outage_is_found() {
    is_found(Mutation::WitnessWithoutProbe, &["I18"]);
}
