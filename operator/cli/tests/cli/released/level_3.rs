//! A released version's credentials, announcement room, pins, resumed upload and private contacts keep
//! working.

use super::extracted::Extracted;
use crate::common::{WAIT_TIMEOUT, await_that};
use std::cell::OnceCell;
use std::collections::HashMap;
use std::io::Write as _;
use tim_client::messenger::{Chat, ConversationList, MessengerOptions};
use tim_client::wire::extension::{TimConversation, TimHistoryItem};
use tim_client::{Client, ConnectError, Credentials, Events, Options};
use tim_test_support::Proxy;

type Facts = HashMap<String, String>;

async fn log_in(
    url: &str,
    credentials: Credentials,
    device: MessengerOptions,
) -> Result<(Client, Events), ConnectError> {
    let mut options = Options::new(url.parse().unwrap(), credentials);
    options.server.answer_timeout = WAIT_TIMEOUT;
    Client::connect_messenger(options, device).await
}

fn texts(items: &[TimHistoryItem]) -> Vec<&str> {
    let texts = items.iter().map(|item| item.message.data_string.as_deref());
    texts.flatten().collect()
}

pub(super) async fn check(url: &str, facts: &Facts) {
    let tablet = |name: &str, credential: &str| {
        let device = MessengerOptions::default().device(format!("{name}-tablet"));
        log_in(url, Credentials::none(), device.credential(&facts[credential]))
    };
    let revoked = tablet("ivan", "revoked_credential").await;
    assert!(matches!(revoked, Err(ConnectError::LoginRefused(_))));
    let (judy, _events) = tablet("judy", "device_credential").await.unwrap();

    let room = Chat::Room(facts["announcement_room"].clone());
    let direct = Chat::Peer(facts["ivan"].clone());
    assert_eq!(texts(&judy.pins(&room).await.unwrap()), ["agenda"]);
    assert_eq!(texts(&judy.pins(&direct).await.unwrap()), ["streamed whole"]);
    let history = judy.history_page(&direct, None, 50).await.unwrap().messages;
    assert_eq!(texts(&history), ["notes", "streamed in part", "streamed whole"]);
    let notes = history[0].message.mid.unwrap();
    let mut content = Vec::new();
    Box::pin(judy.download(&direct, notes, .., &mut content))
        .await
        .unwrap();
    assert_eq!(content, b"resumed upload");

    let listed = conversations(&judy).await;
    let listed = listed.iter().find(|item| item.room.is_some()).unwrap();
    assert_eq!((listed.announcement, listed.mentions), (Some(true), Some(1)));
    judy.close().await;
    Box::pin(check_other_members(url, facts)).await;
}

async fn conversations(client: &Client) -> Vec<TimConversation> {
    let mut list = ConversationList::default();
    client.sync_conversations(&mut list).await.unwrap();
    list.items().to_vec()
}

/// Kim has hidden the room and cleared its first message, and Leo is still invited.
async fn check_other_members(url: &str, facts: &Facts) {
    let phone = |name: &str| {
        let credentials = Credentials::password(name, "fixture-password", "");
        log_in(url, credentials, MessengerOptions::default().device("phone"))
    };
    let room = Chat::Room(facts["announcement_room"].clone());
    let (kim, _events) = phone("kim").await.unwrap();
    assert!(conversations(&kim).await.is_empty());
    let history = kim.history_page(&room, None, 50).await.unwrap().messages;
    assert_eq!(texts(&history), ["draft"]);
    kim.close().await;

    let (leo, _events) = phone("leo").await.unwrap();
    let invitation = conversations(&leo).await.remove(0);
    assert_eq!(invitation.invited_by.as_ref(), Some(&facts["judy"]));
    leo.close().await;
}

/// The bot's credential still sends a message.
pub(super) fn check_bot(admin_url: &str, facts: &Facts) {
    let body = format!(
        r#"{{"id": 1000, "peer": "{}", "text": "upgraded"}}"#,
        facts["judy"]
    );
    let request = format!(
        "POST /api/v1/accounts/{}/messages HTTP/1.0\r\nAuthorization: Bearer {}\r\nContent-Length: {}\r\n\r\n{body}",
        facts["ivan"],
        facts["bot_credential"],
        body.len()
    );
    let mut stream = std::net::TcpStream::connect(authority(admin_url)).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    let response = std::io::read_to_string(stream).unwrap();
    assert!(response.contains(" 201 "), "{response}");
}

fn authority(url: &str) -> String {
    url.split('/').nth(2).unwrap().to_owned()
}

/// Forwards the address that clients have stored. Waits while another test has that port.
pub(super) fn forward(former_url: &str, url: &str) -> Proxy {
    let port = authority(url).rsplit_once(':').unwrap().1.parse().unwrap();
    let proxy = OnceCell::new();
    await_that(&format!("the port of {former_url} is free"), || {
        Proxy::listen(authority(former_url), port).is_ok_and(|started| proxy.set(started).is_ok())
    });
    proxy.into_inner().unwrap()
}

/// Without a recovery key, only the stored device files have the contacts and their history.
pub(super) fn check_private_contacts(fixture: &Extracted, url: &str) {
    let forwarder = forward(&fixture.facts["private_url"], url);
    let options = "--private --password-file password.txt --recovery-file missing.recovery";
    let mut oscar = fixture.start(&format!("chat {options} --as oscar Nina"));
    oscar.await_output("Nina: undelivered private");
    let mut nina = fixture.start(&format!("chat {options} --as nina Oscar"));
    oscar.type_line("new private");
    nina.await_output("Oscar: new private");
    nina.type_line("/contacts");
    nina.type_line("/history");
    for chat in [&mut nina, &mut oscar] {
        assert!(chat.finish().success(), "{}", chat.errors());
    }
    drop(forwarder);

    let output = nina.output();
    let lines = output.lines().skip(1).map(|line| line.split_once(' ').unwrap().1);
    let history = [
        "Oscar: private hello",
        "you: private reply   (edited, stored)",
        "you: undelivered private   (stored)",
        "Oscar: new private",
    ];
    assert_eq!(Vec::from_iter(lines), history);
    let contacts = nina.errors();
    assert!(
        contacts.contains("Pat has not accepted in time") && !contacts.contains("Quinn"),
        "{contacts}"
    );
}
