//! The vectors that the TypeScript SDK must pass too.

use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, from_value};
use tim_client::wire::TimMessage;
use tim_client::wire::extension::message as keys;
use tim_client::wire::structs::operation::{APPLICATION_FIRST, NORMAL, STREAM};

use super::CallSignal;
use super::cipher::Cipher;
use super::machine::{Effect, Machine};
use super::signal::Signal;

fn vectors(name: &str) -> Value {
    let all: Value = serde_json::from_str(include_str!("../../../vectors/calls.json")).unwrap();
    all[name].clone()
}

#[test]
fn calls_follow_the_shared_vectors() {
    for case in vectors("cases").as_array().unwrap() {
        let mut machine = Machine::default();
        let mut now = 0;
        for step in case["steps"].as_array().unwrap() {
            now = step["at"].as_i64().unwrap_or(now);
            let effects = machine.apply(from_value(step["input"].clone()).unwrap(), now);
            let expected: Option<Vec<Effect>> = from_value(step["effects"].clone()).unwrap();
            assert_eq!(effects, expected.unwrap_or_default(), "{}: {step}", case["name"]);
            let state = match &machine.call {
                None => "idle".to_owned(),
                Some(call) => match call.end {
                    Some(end) => format!("{} {end:?}", call.id),
                    None => format!("{} {:?}", call.id, call.phase),
                },
            };
            let expected = step["is"].as_str().unwrap().to_lowercase();
            assert_eq!(state.to_lowercase(), expected, "{}: {step}", case["name"]);
        }
    }
}

#[test]
fn only_well_formed_call_signals_in_their_own_kind_of_message_are_read() {
    let read = |signal: &Value, od_type| {
        Signal::of(&TimMessage {
            extend: Some([(keys::CALL.to_owned(), signal.to_string())].into()),
            ..TimMessage::direct("bob", od_type)
        })
    };
    for case in vectors("valid").as_array().unwrap() {
        let signal: Signal = from_value(case["signal"].clone()).unwrap();
        assert_eq!(serde_json::to_value(&signal).unwrap(), case["signal"]);
        assert_eq!(signal.text().as_deref(), case["text"].as_str());
        assert_eq!(
            signal.extend().contains_key(keys::RING),
            case["rings"].is_boolean()
        );
        assert_eq!(read(&case["signal"], STREAM), None);
        assert_eq!(read(&case["signal"], signal.od_type()), Some(signal));
    }
    for signal in vectors("invalid").as_array().unwrap() {
        for od_type in [NORMAL, APPLICATION_FIRST] {
            assert_eq!(read(signal, od_type), None, "{signal}");
        }
    }
}

#[test]
fn media_signals_have_the_format_of_web_crypto() {
    let vector = vectors("cipher");
    let text = |name: &str| vector[name].as_str().unwrap().to_owned();
    let scalar = BASE64_URL_SAFE_NO_PAD.decode(vector["privateKey"]["d"].as_str().unwrap());
    let private = PrivateKey::from_private_key(&ECDH_P256, &scalar.unwrap()).unwrap();
    let cipher = Cipher::derive(&private, &text("peerKey"), &text("id")).unwrap();
    let number: u32 = from_value(vector["number"].clone()).unwrap();
    let plain = text("text").into_bytes();
    assert_eq!(cipher.encrypt(true, number, plain.clone()), Some(text("data")));
    assert_eq!(cipher.decrypt(true, number, &text("data")), Some(plain));
    assert_eq!(cipher.decrypt(false, number, &text("data")), None);

    let candidate = r#"{"type":"candidate","candidate":"c","sdpMid":"0","sdpMLineIndex":0}"#;
    let signal: CallSignal = serde_json::from_str(candidate).unwrap();
    assert_eq!(serde_json::to_string(&signal).unwrap(), candidate);
}
