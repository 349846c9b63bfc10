//! The state of the requests that share an idempotency key.

use tim_node_admin::internals::{Attempt, Claim, KEPT_MS, LEASE_MS};
use tim_store::expiring_record::ExpiringRecord;

fn attempt(id: u64, body: u8) -> Attempt {
    Attempt {
        id,
        body: [body; 32],
        meaning: [body; 32],
    }
}

fn claim(attempt: Attempt, row: &mut ExpiringRecord, now_ms: i64) -> Claim {
    attempt.claim(row, now_ms);
    attempt.outcome(row)
}

#[test]
fn repeat_takes_over_only_after_the_lease_and_the_first_attempt_then_changes_nothing() {
    let mut row = ExpiringRecord::default();
    let [first, second] = [1, 2].map(|id| attempt(id, 0));
    for now_ms in [1, 2] {
        assert_eq!(claim(first, &mut row, now_ms), Claim::Own { begun_ms: 1 });
    }
    first.lease_until(&mut row, 2 * LEASE_MS);
    assert_eq!(claim(second, &mut row, 2 * LEASE_MS - 1), Claim::Busy);
    assert_eq!(claim(second, &mut row, 2 * LEASE_MS), Claim::Own { begun_ms: 1 });
    let before = row.clone();
    first.finish(&mut row, "late", 0);
    first.lease_until(&mut row, 0);
    first.discard(&mut row);
    assert_eq!(row, before);
}

#[test]
fn only_an_equal_request_continues_a_failed_one() {
    for (body, is_refused, expected) in [
        (0, false, Claim::Own { begun_ms: 1 }),
        (1, false, Claim::OtherBody),
        (0, true, Claim::Own { begun_ms: 2 }),
        (1, true, Claim::Own { begun_ms: 2 }),
    ] {
        let mut row = ExpiringRecord::default();
        let first = attempt(1, 0);
        claim(first, &mut row, 1);
        if is_refused {
            first.discard(&mut row);
        } else {
            first.lease_until(&mut row, 0);
        }
        assert_eq!(claim(attempt(2, body), &mut row, 2), expected);
    }
}

#[test]
fn another_spelling_is_equal_unless_the_last_release_has_written_the_row() {
    let mut row = ExpiringRecord::default();
    claim(attempt(1, 0), &mut row, 0);
    let respelled = Attempt {
        body: [1; 32],
        ..attempt(2, 0)
    };
    assert_eq!(claim(respelled, &mut row, 1), Claim::Busy);
    let mut record: serde_json::Value = serde_json::from_slice(&row.value).unwrap();
    record.as_object_mut().unwrap().remove("meaning").unwrap();
    row.value = record.to_string().into_bytes();
    assert_eq!(claim(respelled, &mut row, 1), Claim::OtherBody);
    assert_eq!(claim(attempt(3, 0), &mut row, 1), Claim::Busy);
}

#[test]
fn response_is_kept_for_a_day_or_until_its_secret_expires() {
    for (secret_end_ms, end_ms) in [(i64::MAX, KEPT_MS), (500, 500)] {
        let mut row = ExpiringRecord::default();
        claim(attempt(1, 0), &mut row, 0);
        attempt(1, 0).finish(&mut row, "response", secret_end_ms);
        let response = "response".to_owned();
        assert_eq!(
            claim(attempt(2, 0), &mut row, end_ms - 1),
            Claim::Done { response }
        );
        assert_eq!(claim(attempt(3, 1), &mut row, end_ms - 1), Claim::OtherBody);
        assert_eq!(
            claim(attempt(4, 0), &mut row, end_ms),
            Claim::Own { begun_ms: end_ms }
        );
    }
}
