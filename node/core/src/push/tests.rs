use super::*;

const INTERVAL_MS: i64 = 180_000;
const START_MS: i64 = 1_000_000;

fn message(conversation: u8, seq: u64) -> MessageRef {
    MessageRef {
        conversation: ConversationId([conversation; 16]),
        seq: Seq(seq),
    }
}

fn registered(address: &str, now_ms: i64) -> Registration {
    Registration::new(Provider::Web, address.to_owned(), now_ms)
}

/// The device misses a message that was stored at `now_ms`.
fn miss(before: &Registration, message: MessageRef, has_caught_up: bool, now_ms: i64) -> Registration {
    let missed = Missed {
        message,
        stored_ms: now_ms,
        confirmed: before.reason.filter(|_| has_caught_up),
        interval_ms: INTERVAL_MS,
    };
    Change::Missed(missed).apply(before.clone(), now_ms).unwrap()
}

fn attempt(
    sent: &Registration,
    stored: &Registration,
    outcome: Outcome,
    now_ms: i64,
) -> Option<Registration> {
    let change = Change::Attempted {
        sent: sent.clone(),
        began_ms: now_ms,
        outcome,
    };
    change.apply(stored.clone(), now_ms)
}

fn due(registration: &Registration) -> Option<i64> {
    registration.pending.map(|pending| pending.due_ms)
}

fn waiting() -> Registration {
    miss(&registered("a", 0), message(1, 1), false, START_MS)
}

fn woken() -> Registration {
    attempt(&waiting(), &waiting(), Outcome::Completed, START_MS).unwrap()
}

#[test]
fn messages_before_a_wake_share_it() {
    assert_eq!(due(&waiting()), Some(START_MS));
    assert_eq!(miss(&waiting(), message(1, 2), false, START_MS + 1), waiting());
    assert_eq!(due(&woken()), None);
    assert_eq!(miss(&woken(), message(2, 9), false, START_MS), woken());
}

#[test]
fn postponement_grows_with_age_and_is_no_attempt() {
    let pending = waiting().pending.unwrap();
    for (age_ms, delay_ms) in [(0, 1_000), (60_000, 15_000), (GIVE_UP_MS, 300_000)] {
        let now_ms = START_MS + age_ms;
        let change = Change::Postponed(pending.postponed_until_ms(now_ms));
        let due_ms = now_ms + delay_ms;
        let postponed = change.apply(waiting(), now_ms).unwrap();
        assert_eq!(postponed.pending, Some(Pending { due_ms, ..pending }));
        assert_eq!(change.apply(woken(), now_ms), Some(woken()));
    }
}

#[test]
fn device_that_has_not_caught_up_waits_for_the_interval() {
    let soon = START_MS + 10;
    let later = START_MS + INTERVAL_MS + 10;
    let deferred = miss(&woken(), message(1, 2), false, soon);
    assert_eq!(due(&deferred), Some(START_MS + INTERVAL_MS));
    assert_eq!(due(&miss(&woken(), message(1, 2), false, later)), Some(later));
    assert_eq!(woken().reason_to_check(INTERVAL_MS, soon), Some(message(1, 1)));
    assert_eq!(woken().reason_to_check(INTERVAL_MS, later), None);

    for before in [woken(), deferred] {
        assert_eq!(due(&miss(&before, message(1, 3), true, soon + 1)), Some(soon + 1));
    }
}

#[test]
fn shorter_interval_advances_a_deferred_wake_but_not_a_retry() {
    let ring = |before: Registration| {
        let missed = Missed {
            message: message(2, 1),
            stored_ms: START_MS + 20,
            confirmed: None,
            interval_ms: 10_000,
        };
        due(&Change::Missed(missed).apply(before, START_MS + 20).unwrap())
    };
    let deferred = miss(&woken(), message(1, 2), false, START_MS + 10);
    assert_eq!(ring(deferred), Some(START_MS + 10_000));
    let failed = attempt(&waiting(), &waiting(), Outcome::Retry(60_000), START_MS).unwrap();
    assert_eq!(ring(failed), Some(START_MS + 60_000));
}

#[test]
fn retry_keeps_its_delay_and_ends_after_a_day() {
    let failed = attempt(&waiting(), &waiting(), Outcome::Retry(60_000), START_MS).unwrap();
    let again = miss(&failed, message(1, 2), true, START_MS + 1).pending.unwrap();
    assert_eq!((again.due_ms, again.attempts), (START_MS + 60_000, 1));
    let last = |after_ms| attempt(&failed, &failed, Outcome::Retry(after_ms), START_MS).unwrap();
    assert_eq!(due(&last(GIVE_UP_MS)), Some(START_MS + GIVE_UP_MS));
    assert_eq!(due(&last(GIVE_UP_MS + 1)), None);
}

#[test]
fn message_missed_during_an_attempt_is_not_lost() {
    let superseded = miss(&waiting(), message(1, 2), true, START_MS + 1);
    let widened = miss(&waiting(), message(2, 1), false, START_MS + 1);
    for (stored, outcome, is_pending) in [
        (&superseded, Outcome::Completed, true),
        (&superseded, Outcome::Cancelled, true),
        (&widened, Outcome::Completed, false),
        (&widened, Outcome::Cancelled, true),
        (&waiting(), Outcome::Cancelled, false),
    ] {
        let after = attempt(&waiting(), stored, outcome, START_MS).unwrap();
        assert_eq!(after.pending.is_some(), is_pending, "{stored:?} {outcome:?}");
    }
}

#[test]
fn gone_address_is_deleted_unless_it_was_renewed_or_replaced() {
    assert_eq!(attempt(&waiting(), &waiting(), Outcome::Gone, START_MS), None);
    let renewed = registered("a", 5).replacing(Some(waiting()));
    assert_eq!(
        (due(&renewed), renewed.expires_ms()),
        (Some(START_MS), 5 + LIFETIME_MS)
    );
    let replaced = registered("b", 0).replacing(Some(waiting()));
    assert_eq!(due(&replaced), None);
    for stored in [renewed, replaced] {
        assert_eq!(
            attempt(&waiting(), &stored, Outcome::Gone, START_MS),
            Some(stored)
        );
    }
}
