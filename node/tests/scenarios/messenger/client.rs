//! The messenger calls of `tim-client`, in both encodings.

#![allow(clippy::unwrap_used, reason = "a test may stop at the first surprise")]

mod features;

use crate::support::people::{OPEN, People};
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT};
use std::time::Duration;
use tim_client::messenger::{Chat, ConversationList, MessengerOptions, TransferError, Update};
use tim_client::{Client, Credentials, Events, Options, RequestError};
use tim_wire::Encoding;
use tim_wire::extension::{TimConversation, message};

struct User {
    client: Client,
    events: Events,
    list: ConversationList,
}

impl User {
    async fn connect(cluster: &TestCluster, name: &str, encoding: Encoding) -> Self {
        let options = Options::new(
            cluster.client_url(0).parse().unwrap(),
            Credentials::password(name, "secret", DOMAIN),
        );
        let mut options = Options { encoding, ..options };
        options.limits.request_timeout = WAIT_TIMEOUT;
        let messenger = MessengerOptions::default().device("laptop");
        let (client, events) = Client::connect_messenger(options, messenger).await.unwrap();
        Self {
            client,
            events,
            list: ConversationList::default(),
        }
    }

    fn chat(&self) -> Chat {
        Chat::Peer(self.client.node().to_owned())
    }

    /// Skips events until `select` accepts an update.
    async fn update<T>(&mut self, mut select: impl FnMut(Update) -> Option<T>) -> T {
        loop {
            let event = tokio::time::timeout(WAIT_TIMEOUT, self.events.next()).await;
            let updates = self.client.updates(&event.unwrap().unwrap());
            if let Some(selected) = updates.into_iter().find_map(&mut select) {
                return selected;
            }
        }
    }

    async fn receive(&mut self, expected: Update) {
        self.update(|update| (update == expected).then_some(())).await;
    }

    async fn synced(&mut self, chat: &Chat) -> &TimConversation {
        self.client.sync_conversations(&mut self.list).await.unwrap();
        let mut items = self.list.items().iter();
        items
            .find(|item| Chat::of_item(item).as_ref() == Some(chat))
            .unwrap()
    }
}

#[tim_macros::scenario]
async fn messenger_calls_work_against_a_node() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("file_bytes_max = 1000000");
    cluster.run_all().await;
    let mut people = People::online_at(cluster, &["alice", "bob"]).await;
    let room = people.room("alice", OPEN).await;
    people.join("bob", &room).await;
    let alice_id = people.id("alice");
    let bob_id = people.id("bob");
    people.at("alice").add_friend(&bob_id).await;
    people.at("bob").notice(4).await;
    people.at("bob").add_friend(&alice_id).await;
    people.at("bob").notice(5).await;
    people.log_out("alice").await;
    people.log_out("bob").await;

    let mut alice = User::connect(&people.cluster, "alice", Encoding::Thrift).await;
    let mut bob = User::connect(&people.cluster, "bob", Encoding::Json).await;
    Box::pin(edits_reactions_and_replies(&mut alice, &mut bob)).await;
    Box::pin(read_positions_and_preferences(&mut alice, &mut bob)).await;
    Box::pin(attachments(&alice, &bob)).await;
    Box::pin(moderation(&alice, &mut bob, room)).await;

    let devices = alice.client.devices().await.unwrap();
    assert!(
        matches!(&devices[..], [device] if device.id == "laptop" && device.current),
        "{devices:?}"
    );
    let unknown = alice.client.remove_device("phone").await;
    assert!(matches!(unknown, Err(RequestError::Rejected(_))), "{unknown:?}");
}

async fn edits_reactions_and_replies(alice: &mut User, bob: &mut User) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let first = alice
        .client
        .send_text(bob.client.node(), "helo")
        .await
        .unwrap()
        .mid
        .unwrap();
    alice.client.edit(&to_bob, first, "hello").await.unwrap();
    let edit = bob.update(|update| match update {
        Update::Edited { chat, mid, content } => Some((chat, mid, content?.data_string?)),
        _ => None,
    });
    assert_eq!(edit.await, (to_alice.clone(), first, "hello".to_owned()));

    let reacted = bob.client.react(&to_alice, first, "👍").await.unwrap();
    let reaction = Update::Reaction {
        chat: to_bob.clone(),
        mid: first,
        account: bob.client.node().to_owned(),
        text: "👍".to_owned(),
        timestamp: reacted.timestamp.unwrap(),
    };
    alice.receive(reaction).await;

    bob.client.reply(&to_alice, first, "hi").await.unwrap();
    let page = alice.client.history_page(&to_bob, None, 1).await.unwrap();
    let keys = page.messages[0].message.extend.as_ref().unwrap();
    assert_eq!((&keys[message::REPLY_TO], page.more), (&first.to_string(), true));
    let item = bob.client.fetch_message(&to_alice, first).await.unwrap().unwrap();
    assert_eq!(item.message.data_string.unwrap(), "hello");
    assert_eq!(item.reactions.unwrap()[0].text, "👍");
}

async fn read_positions_and_preferences(alice: &mut User, bob: &mut User) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let account = alice.client.node().to_owned();
    alice.client.send_typing(&to_bob).await.unwrap();
    bob.receive(Update::Typing {
        chat: to_alice.clone(),
        account: account.clone(),
    })
    .await;

    let item = alice.synced(&to_bob).await;
    let mid = item.preview.as_ref().unwrap().mid.unwrap();
    assert_eq!(item.unread, 1);
    alice.client.mark_read(&to_bob, mid).await.unwrap();
    let receipts = bob.client.receipts(&to_alice).await.unwrap();
    assert!(
        receipts
            .iter()
            .any(|receipt| receipt.account == account && receipt.mid == mid)
    );
    bob.receive(Update::Read {
        chat: to_alice,
        account,
        mid,
    })
    .await;

    alice.client.set_pinned(&to_bob, true).await.unwrap();
    alice.client.set_muted(&to_bob, true).await.unwrap();
    let item = alice.synced(&to_bob).await;
    assert_eq!((item.unread, item.pinned, item.muted), (0, true, true));
}

async fn attachments(alice: &User, bob: &User) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let content: Vec<u8> = (0..300_000_u32).map(|index| (index % 251) as u8).collect();
    let upload = |size| {
        alice
            .client
            .upload(&to_bob, "a.bin", "", size, content.as_slice())
    };
    let too_large = upload(1_000_001).await;
    assert!(
        matches!(too_large, Err(TransferError::Request(RequestError::Rejected(_)))),
        "{too_large:?}"
    );
    let too_short = upload(300_001).await;
    assert!(matches!(too_short, Err(TransferError::Io(_))), "{too_short:?}");
    assert_eq!(
        alice.client.limits().await.unwrap().attachment_bytes_max,
        1_000_000
    );

    let attachment = upload(300_000).await.unwrap();
    let mid = alice
        .client
        .send_attachment(&to_bob, &attachment, "")
        .await
        .unwrap()
        .mid
        .unwrap();
    let mut whole = Vec::new();
    let mut ranges = Vec::new();
    let downloaded = bob.client.download(&to_alice, mid, .., &mut whole).await.unwrap();
    assert!(downloaded.name == "a.bin" && whole == content);
    for range in [65_530..=65_540, 299_998..=400_000, 300_000..=300_001] {
        bob.client
            .download(&to_alice, mid, range, &mut ranges)
            .await
            .unwrap();
    }
    assert_eq!(ranges, [&content[65_530..=65_540], &content[299_998..]].concat());
    let (_, url) = bob.client.download_url(&to_alice, mid).await.unwrap();
    assert!(
        url.starts_with("http://127.0.0.1:") && url.contains("/attachments/"),
        "{url}"
    );
}

async fn moderation(alice: &User, bob: &mut User, room: String) {
    let moderator = &alice.client;
    let chat = Chat::Room(room.clone());
    let mid = moderator
        .send_to_room(&room, "secret")
        .await
        .unwrap()
        .mid
        .unwrap();
    moderator.set_history_hidden(&room, true).await.unwrap();
    moderator.edit(&chat, mid, "edited").await.unwrap();
    bob.receive(Update::Edited {
        chat: chat.clone(),
        mid,
        content: None,
    })
    .await;

    let duration = Duration::from_secs(600);
    moderator
        .mute_member(&room, bob.client.node(), duration)
        .await
        .unwrap();
    moderator.set_room_closed(&room, true).await.unwrap();
    bob.receive(Update::Changed {
        chat: Some(chat.clone()),
    })
    .await;
    let item = bob.synced(&chat).await;
    assert_eq!(
        (item.closed, item.history_hidden, item.muted_until.is_some()),
        (Some(true), Some(true), true)
    );
}
