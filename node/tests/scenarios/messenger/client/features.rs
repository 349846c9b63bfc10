//! Streamed messages, search, forwarding, invitations and credentials in `tim-client`, plain and encrypted.

use crate::support::raw::DOMAIN;
use crate::support::{PATIENCE, TestCluster};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_client::encryption::{Content, DeviceStore, Encryption, Error, RecoveryKey};
use tim_client::messenger::{
    Chat, ConversationList, ForwardError, GrowingMessages, Mentions, MessengerOptions, Search, Update,
};
use tim_client::{Client, ConnectError, Credentials, Event, Events, Options};
use tim_wire::extension::{TimConversation, TimHistoryItem, message};
use tim_wire::structs::business;
use tim_wire::{TimMessage, TimUserBean};

const CONFIG: &str =
    "[sessions]\nper_account_max = 4\nlogin_interval_seconds = 0\n[rooms]\ninvitations_need_consent = true\n";
const FILE: &[u8] = &[7; 150_000];

fn options(cluster: &TestCluster, credentials: Credentials) -> Options {
    let mut options = Options::new(cluster.client_url(0).parse().unwrap(), credentials);
    options.limits.request_timeout = PATIENCE;
    options
}

struct User {
    keys: Encryption,
    client: Client,
    events: Events,
}

impl User {
    async fn connect(cluster: &TestCluster, name: &str) -> Self {
        let options = options(cluster, Credentials::password(name, "secret", DOMAIN));
        let store = DeviceStore::open(&cluster.directory.path().join(name)).unwrap();
        let connecting = Encryption::connect(options, MessengerOptions::default(), store);
        let (keys, events) = Box::pin(connecting).await.unwrap();
        let key = RecoveryKey::generate();
        Box::pin(keys.device().await.create(&key, name)).await.unwrap();
        let client = keys.client().clone();
        Self { keys, client, events }
    }

    fn chat(&self) -> Chat {
        Chat::Peer(self.client.node().to_owned())
    }

    async fn event<T>(&mut self, mut select: impl FnMut(&Client, Event) -> Option<T>) -> T {
        loop {
            let event = tokio::time::timeout(PATIENCE, self.events.next()).await;
            if let Some(selected) = select(&self.client, event.unwrap().unwrap()) {
                return selected;
            }
        }
    }

    async fn receive(&mut self, expected: impl Fn(&Update) -> bool) {
        self.event(|client, event| client.updates(&event).iter().any(&expected).then_some(()))
            .await;
    }

    async fn acknowledged(&mut self, operation: i32) -> String {
        self.event(|_, event| match event {
            Event::Ack(ack) if ack.t == Some(operation.into()) => {
                assert!(ack.ok, "{ack:?}");
                ack.n
            }
            _ => None,
        })
        .await
    }

    async fn listed(&self, chat: &Chat) -> Option<TimConversation> {
        let mut list = ConversationList::default();
        self.client.sync_conversations(&mut list).await.unwrap();
        let mut items = list.items().iter();
        items
            .find(|item| Chat::of_item(item).as_ref() == Some(chat))
            .cloned()
    }

    async fn newest(&self, chat: &Chat) -> TimMessage {
        let page = Box::pin(self.keys.history_page(chat, None, 1)).await;
        page.unwrap().messages.remove(0).message
    }
}

fn texts(items: &[TimHistoryItem]) -> Vec<&str> {
    let texts = items.iter().map(|item| item.message.data_string.as_deref());
    texts.map(Option::unwrap_or_default).collect()
}

#[tim_macros::scenario]
async fn streams_search_forwarding_and_invitations_work_against_a_node() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    CONFIG.clone_into(&mut cluster.extra);
    cluster.run_all().await;
    cluster.friends("alice", "bob").await;
    cluster.register(0, "carol").await;
    let mut alice = Box::pin(User::connect(&cluster, "alice")).await;
    let mut bob = Box::pin(User::connect(&cluster, "bob")).await;
    let mut carol = Box::pin(User::connect(&cluster, "carol")).await;

    Box::pin(streams_pins_and_forward_pages(&alice, &mut bob)).await;
    let room = Box::pin(encrypted_room(&mut alice, &bob, &mut carol)).await;
    Box::pin(forwarding(&alice, &bob, &room)).await;
    Box::pin(search_clear_and_hide(&alice, &bob, &room)).await;
    Box::pin(links_and_announcements(&mut alice, &carol)).await;
    Box::pin(stops_and_aborts(&alice, &mut bob)).await;
    Box::pin(accounts(&cluster, &mut alice)).await;
}

async fn streams_pins_and_forward_pages(alice: &User, bob: &mut User) {
    let (to_alice, to_bob, mut growing) = (alice.chat(), bob.chat(), GrowingMessages::default());
    let mut shown = async |bob: &mut User| {
        bob.event(|client, event| {
            let key = growing.apply(client, &event).pop()?;
            Some(growing.get(&key).map(|message| message.text().to_owned()))
        })
        .await
    };
    let extend = BTreeMap::from([Mentions::Everyone.entry()]);
    let mut writer = alice.client.start_message(&to_bob, extend).await.unwrap();
    for (piece, expected) in [("你好", "你好"), (" Needle", "你好 Needle")] {
        writer.write(piece).await.unwrap();
        assert_eq!(shown(bob).await.as_deref(), Some(expected));
    }
    let first = writer.finish().await.unwrap();
    assert_eq!(shown(bob).await, None);
    assert_eq!(bob.listed(&to_alice).await.unwrap().mentions, Some(1));

    let long = "文".repeat(10_000);
    let pieces = futures::stream::iter([long.clone(), "!".to_owned()]);
    let streamed = alice.client.stream_message(&to_bob, BTreeMap::new(), pieces);
    streamed.await.unwrap();
    let page = bob.client.history_after(&to_alice, 0, 10).await.unwrap();
    assert_eq!(texts(&page.messages), ["你好 Needle", &(long + "!")]);

    alice.client.pin_message(&to_bob, first, true).await.unwrap();
    bob.receive(|update| matches!(update, Update::Pins { chat } if *chat == to_alice))
        .await;
    let pinned = Box::pin(bob.keys.pins(&to_alice)).await.unwrap();
    assert_eq!(texts(&pinned), ["你好 Needle"]);
}

async fn stops_and_aborts(alice: &User, bob: &mut User) {
    let to_bob = bob.chat();
    let stalling = futures::stream::iter(["stalls".to_owned()]).chain(futures::stream::pending());
    let writing = Box::pin(alice.client.stream_message(&to_bob, BTreeMap::new(), stalling));
    let stopping = async {
        let piece = |client: &Client, event: Event| match client.updates(&event).pop()? {
            Update::Piece { key, text, .. } if text == "stalls" => Some(key),
            _ => None,
        };
        let key = bob.event(piece).await;
        bob.client.stop_stream(&key).await.unwrap();
    };
    let (written, ()) = tokio::join!(writing, stopping);
    assert!(written.unwrap_err().to_string().contains("TIM-P180"));

    let mut writer = alice
        .client
        .start_message(&to_bob, BTreeMap::new())
        .await
        .unwrap();
    writer.write("dropped").await.unwrap();
    let (id, since) = (Some(writer.id()), tokio::time::Instant::now());
    drop(writer);
    bob.event(|_, event| event.messages().iter().any(|one| one.id == id).then_some(()))
        .await;
    assert!(
        since.elapsed() < Duration::from_secs(30),
        "on virtual time, before the idle timeout"
    );
}

/// Carol is no friend, so she is only invited. Adding Bob signs the member list again before she accepts.
async fn encrypted_room(alice: &mut User, bob: &User, carol: &mut User) -> Chat {
    alice.client.create_room("secret", true).await.unwrap();
    let id = alice.acknowledged(business::NEW_ROOM).await;
    let room = Chat::Room(id.clone());
    Box::pin(alice.keys.enable(&room)).await.unwrap();
    for member in [&*carol, bob] {
        let account = [member.client.node().to_owned()];
        Box::pin(alice.keys.add_members(&id, &account)).await.unwrap();
        alice.acknowledged(business::PULL_ROOM).await;
    }
    assert_eq!(carol.listed(&room).await.unwrap().invited, Some(true));
    let invitations = alice.client.invitations(&id).await.unwrap();
    let names = invitations
        .iter()
        .map(|one| (one.account.as_str(), one.invited_by.as_deref()));
    assert!(names.eq([(carol.client.node(), Some(alice.client.node()))]));
    carol.client.accept_invitation(&id).await.unwrap();

    let mentions = Mentions::Accounts(vec![carol.client.node().to_owned()]);
    let mut content = Content::text("typo");
    content.extend.extend([mentions.entry()]);
    let mid = alice.keys.send(&room, content).await.unwrap().sent.mid.unwrap();
    let original = alice.newest(&room).await;
    alice.keys.edit(&room, &original, "secret needle").await.unwrap();
    assert_eq!(Mentions::of(&carol.newest(&room).await), Some(mentions));
    assert_eq!(carol.listed(&room).await.unwrap().mentions, Some(1));

    carol.keys.react(&room, mid, "spam").await.unwrap();
    let removal = alice.client.remove_reaction(&id, mid, carol.client.node());
    removal.await.unwrap();
    carol
        .receive(|update| matches!(update, Update::Reaction { text, .. } if text.is_empty()))
        .await;

    Box::pin(carol.keys.react(&room, mid, "spam")).await.unwrap();
    let mute = |seconds| {
        alice
            .client
            .mute_member(&id, carol.client.node(), Duration::from_secs(seconds))
    };
    mute(600).await.unwrap();
    let removal = Box::pin(carol.keys.react(&room, mid, "")).await.unwrap();
    assert_eq!(removal.ciphertext_bytes, 0);
    mute(0).await.unwrap();
    room
}

/// One file goes from plain to plain, to encrypted, to encrypted, and to plain.
async fn forwarding(alice: &User, bob: &User, room: &Chat) {
    let (to_alice, to_bob) = (alice.chat(), bob.chat());
    let (name, size) = ("文".repeat(90) + ".pdf", FILE.len() as u64);
    let file = Box::pin(
        alice
            .client
            .upload(&to_alice, &name, "application/pdf", size, FILE),
    )
    .await;
    let sent = alice
        .client
        .send_attachment(&to_alice, &file.unwrap(), "file")
        .await;
    sent.unwrap();
    let original = alice.newest(&to_alice).await;
    alice.client.forward(&original, &to_bob).await.unwrap();
    for from in [&to_alice, room] {
        let message = bob.newest(from).await;
        Box::pin(bob.keys.forward(&message, room)).await.unwrap();
    }

    let decrypted = alice.newest(room).await;
    let refused = alice.client.forward(&decrypted, &to_bob).await;
    assert!(matches!(refused, Err(ForwardError::Encrypted)), "{refused:?}");
    let refused = Box::pin(alice.keys.forward_as_plaintext(&decrypted, room)).await;
    assert!(matches!(refused, Err(Error::Encrypted)), "{refused:?}");
    let forwarded = Box::pin(alice.keys.forward_as_plaintext(&decrypted, &to_bob)).await;
    let (mid, mut content) = (forwarded.unwrap().mid.unwrap(), Vec::new());
    let file = Box::pin(bob.client.download(&to_alice, mid, .., &mut content)).await;
    assert!(content == FILE);
    assert_eq!(file.unwrap().name, "文".repeat(83) + ".pdf");
    let stored = bob.client.fetch_message(&to_alice, mid).await.unwrap().unwrap();
    let keys = stored.message.extend.unwrap();
    assert!(keys.contains_key(message::FORWARDED) && !keys.contains_key("tim.attachment_key"));
}

async fn search_clear_and_hide(alice: &User, bob: &User, room: &Chat) {
    let to_alice = alice.chat();
    let sent = alice.client.send_text(bob.client.node(), "last needle").await;
    let mid = sent.unwrap().mid.unwrap();
    let found = async |chat: Option<&Chat>| {
        let (mut search, mut found) = (Search::new("NEEDLE", chat), Vec::new());
        while !search.is_finished() {
            found.extend(Box::pin(bob.keys.search(&mut search, 2)).await.unwrap());
        }
        found
    };
    let all = found(None).await;
    assert_eq!(texts(&all), ["last needle", "secret needle", "你好 Needle"]);
    assert_eq!(texts(&found(Some(room)).await), ["secret needle"]);
    let plain = bob.client.search(&mut Search::new("needle", None), 10).await;
    assert_eq!(texts(&plain.unwrap()), ["last needle", "你好 Needle"]);

    bob.client.clear_history(&to_alice, mid).await.unwrap();
    assert_eq!(bob.listed(&to_alice).await.unwrap().cleared_mid, Some(mid));
    bob.client.hide(&to_alice, None).await.unwrap();
    assert_eq!(bob.listed(&to_alice).await, None);
}

async fn links_and_announcements(alice: &mut User, carol: &User) {
    alice.client.create_room("news", true).await.unwrap();
    let room = alice.acknowledged(business::NEW_ROOM).await;
    let chat = Chat::Room(room.clone());
    alice
        .client
        .pull_into_room(&room, carol.client.node())
        .await
        .unwrap();
    alice.acknowledged(business::PULL_ROOM).await;
    carol.client.decline_invitation(&room).await.unwrap();
    assert_eq!(carol.listed(&chat).await, None);

    let link = async || alice.client.create_link(&room, Duration::from_secs(600)).await;
    let revoked = link().await.unwrap();
    alice.client.revoke_links(&room).await.unwrap();
    assert!(carol.client.join_by_link(&revoked.token).await.is_err());
    assert!(carol.client.preview_link(&revoked.token).await.is_err());
    let token = link().await.unwrap().token;
    let preview = carol.client.preview_link(&token).await.unwrap();
    assert_eq!(
        (&preview.room, preview.name.as_str(), preview.members),
        (&room, "news", 1)
    );
    assert_eq!(preview.inviter, alice.client.node());
    assert_eq!(carol.listed(&chat).await, None);
    assert_eq!(carol.client.join_by_link(&token).await.unwrap(), room);
    alice.client.set_room_announcement(&room, true).await.unwrap();
    assert_eq!(carol.listed(&chat).await.unwrap().announcement, Some(true));
}

async fn accounts(cluster: &TestCluster, alice: &mut User) {
    let phone = MessengerOptions::default().device("phone");
    let connect = async |credentials: Credentials, messenger: MessengerOptions| {
        Box::pin(Client::connect_messenger(
            options(cluster, credentials),
            messenger,
        ))
        .await
    };
    let password = Credentials::password("bob", "secret", DOMAIN);
    let (first, _events) = connect(password, phone.clone()).await.unwrap();
    let token = first.create_device_credential().await.unwrap().token;
    first.close().await;
    let phone = phone.credential(&token);
    let (bob, _events) = connect(Credentials::none(), phone.clone()).await.unwrap();
    assert!(!format!("{bob:?} {phone:?}").contains(&token));

    let id = bob.node().to_owned();
    assert_eq!(alice.client.find_account("bob", None).await, Ok(Some(id.clone())));
    assert_eq!(alice.client.find_account("Bob", None).await, Ok(None));
    let profile = TimUserBean {
        nick_name: Some("Robert".to_owned()),
        ..TimUserBean::default()
    };
    bob.change_profile(profile).await.unwrap();
    alice
        .receive(|update| matches!(update, Update::Profile { account } if *account == id))
        .await;

    // The device's logout may overtake the response.
    bob.remove_device("phone").await.ok();
    let refused = connect(Credentials::none(), phone).await;
    assert!(matches!(refused, Err(ConnectError::LoginRefused(_))));
}
