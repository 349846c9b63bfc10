//! End-to-end encryption. The input replaces one part of the room in `tim-e2ee`'s vectors, which a device
//! then reads and sends to.
//!
//! vodozemac accepts every signature in a fuzzing build, so the fuzzer also reaches the checks behind them.

use std::future::ready;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tim_e2ee::{
    Chat, Content, Decrypted, Device, Host, HostError, Incoming, RecoveryKey, State, decrypt_file,
};

static VECTORS: LazyLock<Value> = LazyLock::new(|| {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../clients/e2ee/tests/vectors.json"
    );
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
});

const PARTS: [&str; 8] = [
    "/responses/keys/records/0/record",
    "/responses/keys/vault",
    "/responses/records/records/0/record",
    "/responses/conversationKeys/memberList",
    "/responses/grants/records/0/record",
    "/responses/grants/grants/0/header",
    "/responses/grants/grants/0/data",
    "/messages/0/incoming/data",
];

struct Script(Value);

impl Host for Script {
    fn call(&self, request: String) -> impl Future<Output = Result<String, HostError>> {
        let request: Value = serde_json::from_str(&request).unwrap();
        let response = self.0["responses"].get(request["op"].as_str().unwrap());
        ready(Ok(response.map_or_else(|| "{}".to_owned(), Value::to_string)))
    }

    fn save(&self, state: Vec<u8>) -> impl Future<Output = Result<(), HostError>> {
        State::parse(&state).expect("its own state");
        ready(Ok(()))
    }

    fn now_ms(&self) -> u64 {
        0
    }
}

fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("the host never waits"),
    }
}

pub(super) fn check(bytes: &[u8]) {
    let Some((selector, bytes)) = bytes.split_first() else {
        return;
    };
    let text = String::from_utf8_lossy(bytes);
    let mut room = VECTORS["conversations"][1].clone();
    let mut state = VECTORS["deviceState"].to_string().into_bytes();
    let mut export = None;
    match usize::from(*selector) % (PARTS.len() + 4) {
        0 => return check_recovery_key(&text),
        1 => return check_file(bytes),
        2 => state = bytes.to_vec(),
        3 => export = Some(&text),
        part => *room.pointer_mut(PARTS[part - 4]).unwrap() = BASE64_STANDARD.encode(bytes).into(),
    }
    let chat: Chat = serde_json::from_value(room["chat"].clone()).unwrap();
    let incoming: Incoming = serde_json::from_value(room["messages"][0]["incoming"].clone()).unwrap();
    let sent: Content = serde_json::from_value(room["messages"][0]["content"].clone()).unwrap();
    let Ok(mut device) = State::parse(&state).and_then(|state| Device::new(Script(room), "BOB", state))
    else {
        return;
    };
    if let Some(export) = export {
        let key = VECTORS["recoveryKeys"]["BOB"].as_str().unwrap().parse().unwrap();
        run(device.import_identity(&key, "", export)).ok();
    }
    if let Ok([Decrypted::Content { content, .. }]) = run(device.decrypt(&chat, &[incoming], true)).as_deref()
    {
        assert_eq!(**content, sent);
    }
    run(device.encrypt(&chat, &sent)).ok();
}

fn check_recovery_key(text: &str) {
    if let Ok(key) = text.parse::<RecoveryKey>() {
        assert_eq!(
            key.to_string().parse::<RecoveryKey>().unwrap().to_string(),
            key.to_string()
        );
    }
}

fn check_file(bytes: &[u8]) {
    let attachment = serde_json::from_value(VECTORS["file"]["attachment"].clone()).unwrap();
    let is_original = VECTORS["file"]["upload"] == BASE64_STANDARD.encode(bytes);
    assert_eq!(decrypt_file(&attachment, bytes).is_ok(), is_original);
}
