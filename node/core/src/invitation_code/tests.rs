use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

const EXPIRES_MS: i64 = 1_000_000;

fn code(text: &str, uses_max: u32) -> Code {
    Code {
        hash: CodeHash::of(text),
        note: String::new(),
        created_ms: 0,
        expires_ms: EXPIRES_MS,
        uses_max,
        used: 0,
        reservations: Vec::new(),
    }
}

fn reservation(attempt: u64) -> Reservation {
    Reservation {
        attempt,
        account: AccountId::new("alice").unwrap(),
        since_ms: 0,
    }
}

#[test]
fn code_is_found_however_it_is_typed() {
    let text = new_code(std::array::from_fn(|index| index as u8 + 32));
    assert_eq!(text, "01234-56789-ABCDE-FGHJK");
    for typed in [
        "0123456789abcdefghjk",
        " Ol234 56789 ABCDE FGHJK\r\n",
        "\u{feff}“oI234–56789‑ABCDE\u{a0}FGHJK”.",
        "０１２３４－５６７８９－ＡＢＣＤＥ－ｆｇｈｊｋ。",
        "https://chat.example/chat#code=01234-56789-ABCDE-FGHJK",
    ] {
        assert_eq!(CodeHash::of(typed), CodeHash::of(&text), "{typed}");
    }
    let hash = CodeHash::of(&text);
    for other in ["", "01234-56789-ABCDE-FGHJ", hash.id().as_str()] {
        assert_ne!(CodeHash::of(other), hash, "{other}");
    }
}

#[test]
fn codes_and_reservations_are_bounded_and_make_room_when_they_end() {
    let mut codes = Codes::default();
    for number in 0..CODES_MAX {
        assert!(codes.add(&code(&number.to_string(), 1_000)));
    }
    let mut late = code("late", 1);
    let first = CodeHash::of("0");
    assert!(!codes.add(&late));
    for attempt in 0..RESERVATIONS_MAX as u64 {
        assert!(codes.reserve(&first, &reservation(attempt)));
    }
    assert_eq!(codes.check(&CodeHash::of("1"), 0), Err(Refusal::Busy));
    assert!(codes.overdue(&first, RESERVATION_MS - 1).is_empty());
    assert_eq!(codes.overdue(&first, RESERVATION_MS).len(), RESERVATIONS_MAX);
    assert_eq!(codes.check(&first, EXPIRES_MS), Err(Refusal::Invalid));
    late.created_ms = EXPIRES_MS;
    late.expires_ms = 2 * EXPIRES_MS;
    assert!(codes.add(&late) && !codes.add(&late));
    assert_eq!(codes.0, [late]);
}

proptest! {
    /// A step reserves, or settles with an outcome. Any step can be repeated at any later time.
    #[test]
    fn only_created_accounts_use_a_code_and_never_more_than_it_allows(
        uses_max in 1_u32..4,
        steps in prop::collection::vec((0_u64..6, prop::option::of(any::<bool>())), 0..40),
    ) {
        let mut codes = Codes(vec![code("other", 1), code("a", uses_max)]);
        let hash = CodeHash::of("a");
        let mut pending = BTreeSet::new();
        let mut created = 0;
        for (attempt, outcome) in steps {
            match outcome {
                None => {
                    let has_room = created + (pending.len() as u32) < uses_max;
                    let is_new = has_room && pending.insert(attempt);
                    prop_assert_eq!(codes.reserve(&hash, &reservation(attempt)), is_new);
                }
                Some(is_created) => {
                    let was_pending = pending.remove(&attempt);
                    created += u32::from(was_pending && is_created);
                    prop_assert_eq!(codes.settle(attempt, is_created), was_pending);
                }
            }
            codes = Codes::decode(&codes.encode()).unwrap();
            prop_assert_eq!((codes.0[0].used, codes.0[1].used), (0, created));
            prop_assert_eq!(codes.check(&hash, 0) == Err(Refusal::Invalid), created == uses_max);
        }
    }
}
