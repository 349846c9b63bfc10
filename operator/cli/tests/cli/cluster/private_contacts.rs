//! Private contacts from the terminal.

use super::people::one_node;
use super::place;
use crate::common::{Place, Running, await_that, schema};
use tim_client::encryption::e2ee::private::MailboxHost;
use tim_client::encryption::e2ee::{Device, Host, HostError, RecoveryKey, State};
use tim_client::messenger::MessengerOptions;
use tim_client::private::MailboxConnection;
use tim_client::wire::extension::{TimRequest, TimResponse};
use tim_client::wire::{Encoding, WireStruct as _};
use tim_client::{Client, Credentials, Options, Server};

fn note(chat: &Running, text: &str) {
    await_that(text, || chat.errors().contains(text));
}

fn chat(place: &Place, name: &str, arguments: &[&str]) -> Running {
    place.start(&[&["chat", "--private", "--as", name], arguments].concat())
}

fn refusal(place: &Place, invitation: &str) -> String {
    let output = place.run(&["chat", "--as", "carol", invitation]);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.code() == Some(1) && errors.contains("TIM-L142"),
        "{errors}"
    );
    errors
}

/// A device's host whose clock is eight days behind.
struct LastWeek {
    url: String,
    client: Client,
    mailboxes: MailboxConnection,
}

fn json(response: &TimResponse) -> Result<String, HostError> {
    Ok(String::from_utf8(response.encode_payload(Encoding::Json).into())?)
}

impl Host for LastWeek {
    async fn call(&self, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        json(&self.client.call(request).await?)
    }

    async fn save(&self, _: Vec<u8>) -> Result<(), HostError> {
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        let now_ms = jiff::Timestamp::now().as_millisecond().unsigned_abs();
        now_ms - 8 * 24 * 3_600_000
    }
}

impl MailboxHost for LastWeek {
    fn url(&self) -> String {
        self.url.clone()
    }

    async fn mailbox_info(&self, url: &str) -> Result<String, HostError> {
        self.call_mailbox(url, r#"{"op":"mailboxInfo"}"#.to_owned()).await
    }

    async fn call_mailbox(&self, _: &str, request: String) -> Result<String, HostError> {
        let request = TimRequest::decode_payload(&request.into(), Encoding::Json)?;
        json(&self.mailboxes.call(request).await?)
    }
}

async fn expired_invitation(url: String) -> String {
    let server: Server = url.parse().unwrap();
    let credentials = Credentials::password("dave", "my-secret", "");
    let account = tim_client::register(&server, &credentials, Encoding::Json)
        .await
        .unwrap();
    let mailboxes = MailboxConnection::open(&server, &server.addresses[0], drop)
        .await
        .unwrap();
    let options = Options::new(server, credentials);
    let (client, _events) = Client::connect_messenger(options, MessengerOptions::default().device("d"))
        .await
        .unwrap();
    let mut device = Device::new(
        LastWeek {
            url,
            client,
            mailboxes,
        },
        &account,
        State::new("d"),
    )
    .unwrap();
    Box::pin(device.create(&RecoveryKey::generate(), "test"))
        .await
        .unwrap();
    Box::pin(device.private_invite("")).await.unwrap().text
}

/// Returns the two fingerprints that `/verify` shows: the own one and the contact's.
fn verify(chat: &mut Running, contact: &str) -> [String; 2] {
    chat.type_line("/verify");
    note(chat, " (states the account ");
    let errors = chat.errors();
    ["your".to_owned(), format!("{contact}'s")].map(|whose| {
        let rest = errors.split_once(&format!("{whose} fingerprint: ")).unwrap().1;
        rest.split(['\n', '(']).next().unwrap().trim().to_owned()
    })
}

#[test]
#[ignore = "starts processes"]
fn private_contacts_chat_and_bad_invitations_name_their_cause() {
    let place = place();
    let url = one_node(&place);
    let mut alice = chat(&place, "alice", &[]);
    alice.type_line("/invite Bob");
    let invitation = alice.await_output("\n").trim().to_owned();
    let mut bob = chat(&place, "bob", &[&invitation]);
    bob.type_line("/name Alice");
    bob.type_line("hello");
    alice.await_output("#1 Bob: hello");
    let [own, bobs] = verify(&mut alice, "Bob");
    assert_ne!(own, bobs);
    assert_eq!(verify(&mut bob, "Alice"), [bobs, own]);
    alice.type_line("typo");
    bob.await_output("#2 Alice: typo");
    alice.type_line("/edit corrected");
    bob.await_output("#2 Alice: corrected   (edited)");
    alice.type_line("/back");
    bob.await_output("#2 Alice revoked this message");
    assert_eq!(bob.finish().code(), Some(0), "{}", bob.errors());

    alice.type_line("/move");
    note(&alice, "Bob will write to a new mailbox");
    alice.type_line("while you were away");
    alice.await_output("#3 you: while you were away   (stored)");
    let mut phone = chat(&place, "bob", &["Alice", "--device-file", "phone.json"]);
    phone.await_output("Alice: while you were away");
    phone.type_line("from the phone");
    alice.await_output("#4 Bob: from the phone");
    alice.type_line("/history 2");
    alice.await_output("from the phone\n#3 you: while you were away   (stored)\n#4 Bob: from the phone");

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let expired = runtime.block_on(Box::pin(expired_invitation(url)));
    for (invitation, cause) in [
        (invitation.as_str(), "has already been used"),
        (&expired, "the invitation has expired"),
        (
            &invitation[..invitation.len() - 4],
            "is incomplete or was altered",
        ),
    ] {
        let errors = refusal(&place, invitation);
        assert!(errors.contains(cause), "{cause}: {errors}");
    }

    alice.type_line("/block Bob");
    note(&alice, "blocked and deleted Bob");
    phone.type_line("are you there");
    note(&phone, "Alice is unreachable");
    for chat in [&mut alice, &mut phone] {
        assert_eq!(chat.finish().code(), Some(0), "{}", chat.errors());
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "slow"]
fn deleting_an_account_deletes_its_mailboxes() {
    let place = place();
    one_node(&place);
    let mut alice = chat(&place, "alice", &[]);
    alice.type_line("/invite Bob");
    let invitation = alice.await_output("\n").trim().to_owned();
    let mut bob = chat(&place, "bob", &[&invitation]);
    bob.type_line("hello");
    alice.await_output("Bob: hello");
    assert_eq!(alice.finish().code(), Some(0), "{}", alice.errors());

    assert_eq!(place.exit_code(&["export", "--as", "alice", "alice.jsonl"]), 0);
    let export = std::fs::read_to_string(place.folder.path().join("alice.jsonl")).unwrap();
    let is_hello = |line: &&str| line.contains(r#""privateMessage""#) && line.contains(r#""text":"hello""#);
    assert_eq!(export.lines().filter(is_hello).count(), 1, "{export}");

    let mut alice = place.start(&["chat", "--as", "alice"]);
    alice.type_line("/delete-account");
    alice.type_line("alice");
    assert_eq!(alice.await_end().code(), Some(0), "{}", alice.errors());
    note(&alice, "your account was deleted");
    assert!(!alice.errors().contains("cannot delete"), "{}", alice.errors());
    bob.type_line("are you there");
    let output = bob.await_output("you: are you there   (");
    assert!(output.contains("are you there   (pending)"), "{output}");
    note(&bob, "is unreachable");
    assert_eq!(place.exit_code(&["down"]), 0);
}

#[test]
#[ignore = "slow"]
fn private_benchmarks_deliver_everything() {
    let place = place();
    one_node(&place);
    for load in ["mailboxes", "private"] {
        let output = place.run(&["bench", load, "--duration", "2s", "--output", "json"]);
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        let wrong = schema::violations(&schema::committed("bench.schema.json"), &document);
        assert!(wrong.is_empty(), "{wrong:?}");
        let checks = &document["figures"]["checks"];
        assert!(
            checks["stored"].as_u64() > Some(0) && checks["refused"] == 0,
            "{checks}"
        );
        assert_eq!(checks["delivered"], checks["stored"]);
    }
    assert_eq!(place.exit_code(&["down"]), 0);
}
