//! The older forms against the vectors that the TypeScript SDK shares, and the frozen structs against the
//! complete ones.

use serde_json::{Value, json};

use super::*;
use crate::structs::sample::Sample;
use crate::{WireStruct, complete, extension};

const VECTORS: &str = include_str!("../../../../clients/vectors/older_forms.json");

fn decode<T: WireStruct>(json: &Value) -> T {
    T::decode_payload(&json.to_string().into(), Encoding::Json).unwrap()
}

#[test]
fn responses_convert_to_and_from_their_older_forms() {
    for case in serde_json::from_str::<Vec<Value>>(VECTORS).unwrap() {
        let mut sent: TimResponse = decode(&case["current"]);
        sent.add_older_forms();
        assert_eq!(extension::TimResponse::from(sent.clone()), decode(&case["older"]));

        let mut received: TimResponse = decode(&case["older"]);
        assert_ne!(received, sent);
        received.read_older_forms(case["op"].as_str().unwrap_or_default());
        received.event.iter_mut().for_each(TimEvent::read_older_forms);
        assert_eq!(received, sent);
    }
}

#[test]
fn mention_rule_is_sent_in_both_forms_and_its_field_applies() {
    let older = json!({"op": "configureRoom", "extend": {"tim.mention_everyone": "leaders"}});
    let mut sent: TimRequest = decode(&json!({"op": "configureRoom", "mentionEveryone": "leaders"}));
    sent.add_older_forms();
    assert_eq!(extension::TimRequest::from(sent), decode(&older));

    for (given, expected) in [(None, "leaders"), (Some("members"), "members")] {
        let mut received: TimRequest = decode(&older);
        received.mention_everyone = given.map(str::to_owned);
        received.read_older_forms();
        assert_eq!(received.mention_everyone.as_deref(), Some(expected));
    }
}

/// A conversion equals a trip over the wire, in both directions.
fn assert_converts<Complete, Frozen>(seed: u64, encoding: Encoding)
where
    Complete: WireStruct + Sample + From<Frozen>,
    Frozen: WireStruct + PartialEq + From<Complete>,
{
    let complete = Complete::from_seed(seed);
    let frozen = Frozen::decode_payload(&complete.encode_payload(encoding), encoding).unwrap();
    assert!(frozen == Frozen::from(complete), "seed {seed}");
    let payload = frozen.encode_payload(encoding);
    assert_eq!(payload, Complete::from(frozen).encode_payload(encoding));
}

#[test]
fn frozen_structs_skip_later_fields_and_keep_all_others() {
    for seed in 0..16 {
        for encoding in Encoding::ALL {
            assert_converts::<complete::TimFetch, extension::TimFetch>(seed, encoding);
            assert_converts::<TimResponse, extension::TimResponse>(seed, encoding);
        }
    }
}
