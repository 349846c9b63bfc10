//! A second process of a device fetches and decrypts messages, as after a push notification.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::TestCluster;
use crate::support::device::Device;
use crate::support::messenger::request;
use crate::support::raw::{self, DOMAIN, Raw};
use tim_client::encryption::RecoveryKey;
use tim_client::messenger::{Chat, Fetcher};
use tim_client::{AccountError, Credentials, Server};
use tim_wire::extension::op;
use tim_wire::{Command, Encoding, Token};

/// Returns the text of the newest message in the account's only conversation.
async fn newest(fetcher: &Fetcher, account: &str, state: &[u8]) -> String {
    let list = Box::pin(fetcher.conversations(1)).await.unwrap();
    let chat = Chat::of_item(&list[0]).unwrap();
    let page = Box::pin(fetcher.history_page(&chat, None, 1)).await.unwrap();
    let decrypted = Box::pin(fetcher.decrypt(account, state, &chat, page.messages)).await;
    decrypted.unwrap().remove(0).message.data_string.unwrap()
}

async fn error_code(fetcher: &Fetcher, op: &str) -> Option<i32> {
    match fetcher.call(request(op)).await {
        Err(AccountError::Refused(rejection)) => Some(rejection.number),
        other => other.unwrap().error?.code,
    }
}

/// An account has one session by default, so any login would evict the app or be refused.
#[tim_macros::scenario]
async fn fetch_keeps_the_session_and_the_cursor_of_its_device() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (_, bob_id) = cluster.friends("alice", "bob").await;
    let ports = [cluster.port(0)];
    let server: Server = cluster.client_url(0).parse().unwrap();
    let alice_key = RecoveryKey::generate();
    let bob_key = RecoveryKey::generate();
    let alice = Box::pin(Device::set_up(&cluster, &ports, "alice-laptop", &alice_key)).await;
    let mut bob = Box::pin(Device::set_up(&cluster, &ports, "bob-phone", &bob_key)).await;
    let app = bob.encryption.client().clone();
    let chat = bob.chat();
    let device = app.devices().await.unwrap().remove(0).id;
    let credential = app.create_device_credential().await.unwrap().token;
    let state = std::fs::read(cluster.directory.path().join("bob-phone")).unwrap();
    let fetcher = Fetcher::with_credential(server.clone(), &device, &credential);

    alice.encryption.enable(&chat).await.unwrap();
    for text in ["first", "second"] {
        alice.send(&chat, text).await;
        assert_eq!(newest(&fetcher, &bob_id, &state).await, text);
        bob.expect(text).await;
    }
    app.close().await;
    let mid = alice.send(&chat, "missed").await;
    assert_eq!(newest(&fetcher, &bob_id, &state).await, "missed");
    let login = Raw::messenger(ports[0], "bob", Some(device.as_str()), Encoding::Thrift);
    let missed = Box::pin(login).await.offline().await;
    assert!(
        missed.iter().any(|message| message.mid == Some(mid)),
        "{missed:?}"
    );

    let issued = raw::post(
        ports[0],
        Command::Token,
        Encoding::Thrift,
        &raw::auth("bob", "secret"),
    )
    .await;
    let token = Credentials::Token {
        token: Token::Text(issued.n.unwrap()),
        name: None,
        domain: None,
    };
    let with = |credentials: Credentials| Fetcher::new(server.clone(), &credentials);
    let other_device = Fetcher::with_credential(server.clone(), "other", &credential);
    let cases = vec![
        (
            with(Credentials::password("bob", "secret", DOMAIN)),
            op::CONVERSATIONS,
            None,
        ),
        (
            with(Credentials::password("bob", "wrong", DOMAIN)),
            op::CONVERSATIONS,
            Some(4105),
        ),
        (with(token), op::CONVERSATIONS, Some(4104)),
        (other_device, op::CONVERSATIONS, Some(4115)),
        (fetcher, op::DEVICES, Some(4104)),
    ];
    for (fetcher, op, expected) in &cases {
        assert_eq!(error_code(fetcher, op).await, *expected, "{op} {fetcher:?}");
    }
}
