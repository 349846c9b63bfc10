//! The committed vectors pin every format. Stored data depends on them, so never regenerate them after a
//! release.

use std::fs;

use serde_json::{Value, json};
use tim_e2ee::{Chat, Content, Decrypted, Incoming, Kind, RecoveryKey, State, decrypt_file, encrypt_file};

use crate::server::{Server, decode, encode, items, text};
use crate::user::{User, peer, room, run, trio};

const PATH: &str = "tests/vectors.json";

fn parse<T: serde::de::DeserializeOwned>(value: &Value) -> T {
    serde_json::from_value(value.clone()).unwrap()
}

#[test]
fn saved_and_new_devices_read_the_vectors() {
    let vectors: Value = serde_json::from_slice(&fs::read(PATH).unwrap()).unwrap();
    let key = |account: &str| {
        text(&vectors["recoveryKeys"][account])
            .parse::<RecoveryKey>()
            .unwrap()
    };
    assert_eq!(
        key("ALICE").fingerprint(),
        text(&vectors["fingerprints"]["ALICE"])
    );
    let file = &vectors["file"];
    let content = decrypt_file(&parse(&file["attachment"]), &decode(&file["upload"])).unwrap();
    assert_eq!(content, decode(&file["content"]));

    assert_eq!(items(&vectors["conversations"]).len(), 2);
    for conversation in items(&vectors["conversations"]) {
        let server = Server::default();
        let responses = &conversation["responses"];
        server.data().keys.insert("BOB".into(), responses["keys"].clone());
        for op in ["grants", "conversationKeys"] {
            let recorded = responses[op].clone();
            server.lie(op, move |response| response.clone_from(&recorded));
        }
        let state = State::parse(vectors["deviceState"].to_string().as_bytes()).unwrap();
        let saved = User::logged_in(&server, "BOB", state, key("BOB"));
        for mut bob in [saved.add_device("new"), saved] {
            for message in items(&conversation["messages"]) {
                let content = Box::new(parse(&message["content"]));
                let decrypted =
                    bob.decrypt(&parse(&conversation["chat"]), &parse(&message["incoming"]), true);
                assert_eq!(
                    decrypted,
                    Decrypted::Content {
                        content,
                        verified: false,
                        retired: false
                    }
                );
            }
            assert_eq!(run(bob.device.devices()).unwrap().len(), 2);
        }
    }
}

#[test]
#[ignore = "writes tests/vectors.json if TIM_WRITE_VECTORS is set"]
fn write_vectors() {
    let (server, mut alice, mut bob, _) = trio();
    let file = b"The content of a file.";
    let (upload, attachment) = encrypt_file("note.txt", "text/plain", file);
    let contents = [
        Content::text("Hello, Bob"),
        Content {
            reply_to: Some(1),
            attachment: Some(attachment.clone()),
            ..Content::text("Grüße")
        },
        Content {
            kind: Kind::Edit,
            target: Some(1),
            ..Content::text("Hello again")
        },
        Content {
            kind: Kind::Reaction,
            target: Some(1),
            ..Content::text("👍")
        },
        Content {
            kind: Kind::Application,
            data: vec![0, 1, 255],
            ..Content::default()
        },
    ];
    let mut send = |chat: &Chat| -> Vec<Incoming> {
        server.data().last_mid = 0;
        contents
            .iter()
            .map(|content| alice.try_send(chat, content).unwrap())
            .collect()
    };
    let sent = [(peer("ALICE"), send(&peer("BOB"))), (room(), send(&room()))];
    // The first generation's reader must survive in the vault.
    bob.add_device("removed");
    bob.remove_device("removed").unwrap();

    let conversations = sent.map(|(chat, sent)| {
        let session = vodozemac::base64_encode(&sent[0].data.as_ref().unwrap()[1..33]);
        let mut request = json!(chat);
        request["sessions"] = json!([{"sender": "ALICE", "session": session}]);
        request["accounts"] = json!(["ALICE", "BOB", "CAROL"]);
        let mut responses = json!({});
        for op in ["keys", "records", "conversationKeys", "grants"] {
            request["op"] = op.into();
            responses[op] = server.data().answer("BOB", &request);
        }
        let pairs = sent.iter().zip(&contents);
        let messages: Vec<_> = pairs
            .map(|(incoming, content)| json!({"incoming": incoming, "content": content}))
            .collect();
        json!({"chat": chat, "responses": responses, "messages": messages})
    });
    let vectors = json!({
        "about": "What BOB receives from the server, and must decrypt. See docs/protocols/encryption.md. deviceState is specific to tim-e2ee.",
        "recoveryKeys": {"ALICE": alice.key.to_string(), "BOB": bob.key.to_string()},
        "fingerprints": {"ALICE": alice.key.fingerprint(), "BOB": bob.key.fingerprint()},
        "conversations": conversations,
        "file": {"content": encode(file), "upload": encode(&upload), "attachment": attachment},
        "deviceState": serde_json::from_slice::<Value>(&bob.saved_state()).unwrap(),
    });
    if std::env::var_os("TIM_WRITE_VECTORS").is_some() {
        fs::write(PATH, format!("{vectors:#}\n")).unwrap();
    }
}
