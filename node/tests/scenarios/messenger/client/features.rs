//! Streamed messages, search, forwarding, invitations and credentials in `tim-client`, plain and encrypted.

use crate::support::device::Device;
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT};
use futures::StreamExt as _;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_client::encryption::{Content, Error, RecoveryKey};
use tim_client::messenger::{
    Chat, ConversationList, ForwardError, GrowingMessages, Mentions, MessengerOptions, Search, Update,
};
use tim_client::{Client, ConnectError, Credentials, Event, Options};
use tim_wire::extension::{TimConversation, TimHistoryItem, message};
use tim_wire::structs::business;
use tim_wire::{TimMessage, TimUserBean};

const CONFIG: &str =
    "[sessions]\nper_account_max = 4\nlogin_interval_seconds = 0\n[rooms]\ninvitations_need_consent = true\n";
const FILE: &[u8] = &[7; 150_000];

fn options(cluster: &TestCluster, credentials: Credentials) -> Options {
    let mut options = Options::new(cluster.client_url(0).parse().unwrap(), credentials);
    options.limits.request_timeout = WAIT_TIMEOUT;
    options
}

/// Unlike [`Device::set_up`], this does not request the offline messages.
async fn first_device(cluster: &TestCluster, name: &str) -> Device {
    let device = Device::connect(cluster, &[cluster.port(0)], name).await;
    let key = RecoveryKey::generate();
    Box::pin(device.encryption.device().await.create(&key, name))
        .await
        .unwrap();
    device
}

async fn listed(device: &Device, chat: &Chat) -> Option<TimConversation> {
    let mut list = ConversationList::default();
    device.client().sync_conversations(&mut list).await.unwrap();
    let mut items = list.items().iter();
    items
        .find(|item| Chat::of_item(item).as_ref() == Some(chat))
        .cloned()
}

async fn newest(device: &Device, chat: &Chat) -> TimMessage {
    let page = Box::pin(device.encryption.history_page(chat, None, 1)).await;
    page.unwrap().messages.remove(0).message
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
    let mut alice = Box::pin(first_device(&cluster, "alice")).await;
    let mut bob = Box::pin(first_device(&cluster, "bob")).await;
    let mut carol = Box::pin(first_device(&cluster, "carol")).await;

    Box::pin(streams_pins_and_forward_pages(&alice, &mut bob)).await;
    let room = Box::pin(encrypted_room(&mut alice, &bob, &mut carol)).await;
    Box::pin(forwarding(&alice, &bob, &room)).await;
    Box::pin(search_clear_and_hide(&alice, &bob, &room)).await;
    Box::pin(links_and_announcements(&mut alice, &carol)).await;
    Box::pin(stops_and_aborts(&alice, &mut bob)).await;
    Box::pin(accounts(&cluster, &mut alice)).await;
}

async fn streams_pins_and_forward_pages(alice: &Device, bob: &mut Device) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let mut growing = GrowingMessages::default();
    let client = bob.client().clone();
    let mut shown = async |bob: &mut Device| {
        bob.event(|event| {
            let key = growing.apply(&client, &event).pop()?;
            Some(growing.get(&key).map(|message| message.text().to_owned()))
        })
        .await
    };
    let extend = BTreeMap::from([Mentions::Everyone.entry()]);
    let mut writer = alice.client().start_message(&to_bob, extend).await.unwrap();
    for (piece, expected) in [("你好", "你好"), (" Needle", "你好 Needle")] {
        writer.write(piece).await.unwrap();
        assert_eq!(shown(bob).await.as_deref(), Some(expected));
    }
    let first = writer.finish().await.unwrap();
    assert_eq!(shown(bob).await, None);
    assert_eq!(listed(bob, &to_alice).await.unwrap().mentions, Some(1));

    let long = "文".repeat(10_000);
    let pieces = futures::stream::iter([long.clone(), "!".to_owned()]);
    let streamed = alice.client().stream_message(&to_bob, BTreeMap::new(), pieces);
    streamed.await.unwrap();
    let page = bob.client().history_after(&to_alice, 0, 10).await.unwrap();
    assert_eq!(texts(&page.messages), ["你好 Needle", &(long + "!")]);

    alice.client().pin_message(&to_bob, first, true).await.unwrap();
    bob.update(|update| matches!(update, Update::Pins { chat } if *chat == to_alice))
        .await;
    let pinned = Box::pin(bob.encryption.pins(&to_alice)).await.unwrap();
    assert_eq!(texts(&pinned), ["你好 Needle"]);
}

async fn stops_and_aborts(alice: &Device, bob: &mut Device) {
    let to_bob = bob.chat();
    let stalling = futures::stream::iter(["stalls".to_owned()]).chain(futures::stream::pending());
    let writing = Box::pin(alice.client().stream_message(&to_bob, BTreeMap::new(), stalling));
    let stopping = async {
        let client = bob.client().clone();
        let piece = |event: Event| match client.updates(&event).pop()? {
            Update::Piece { key, text, .. } if text == "stalls" => Some(key),
            _ => None,
        };
        let key = bob.event(piece).await;
        bob.client().stop_stream(&key).await.unwrap();
    };
    let (written, ()) = tokio::join!(writing, stopping);
    assert!(written.unwrap_err().to_string().contains("TIM-P180"));

    let mut writer = alice
        .client()
        .start_message(&to_bob, BTreeMap::new())
        .await
        .unwrap();
    writer.write("dropped").await.unwrap();
    let id = Some(writer.id());
    let since = tokio::time::Instant::now();
    drop(writer);
    bob.message_where(|message| message.id == id).await;
    assert!(
        since.elapsed() < Duration::from_secs(30),
        "on virtual time, before the idle timeout"
    );
}

/// Carol is no friend, so she is only invited. Adding Bob signs the member list again before she accepts.
async fn encrypted_room(alice: &mut Device, bob: &Device, carol: &mut Device) -> Chat {
    alice.client().create_room("secret", true).await.unwrap();
    let id = alice.acknowledged(business::NEW_ROOM).await;
    let room = Chat::Room(id.clone());
    Box::pin(alice.encryption.enable(&room)).await.unwrap();
    for member in [&*carol, bob] {
        let account = [member.client().node().to_owned()];
        Box::pin(alice.encryption.add_members(&id, &account))
            .await
            .unwrap();
        alice.acknowledged(business::PULL_ROOM).await;
    }
    assert_eq!(listed(carol, &room).await.unwrap().invited, Some(true));
    let invitations = alice.client().invitations(&id).await.unwrap();
    let names = invitations
        .iter()
        .map(|one| (one.account.as_str(), one.invited_by.as_deref()));
    assert!(names.eq([(carol.client().node(), Some(alice.client().node()))]));
    carol.client().accept_invitation(&id).await.unwrap();

    let mentions = Mentions::Accounts(vec![carol.client().node().to_owned()]);
    let mut content = Content::text("typo");
    content.extend.extend([mentions.entry()]);
    let mid = alice
        .encryption
        .send(&room, content)
        .await
        .unwrap()
        .sent
        .mid
        .unwrap();
    let original = newest(alice, &room).await;
    alice
        .encryption
        .edit(&room, &original, "secret needle")
        .await
        .unwrap();
    assert_eq!(Mentions::of(&newest(carol, &room).await), Some(mentions));
    assert_eq!(listed(carol, &room).await.unwrap().mentions, Some(1));

    carol.encryption.react(&room, mid, "spam").await.unwrap();
    let removal = alice.client().remove_reaction(&id, mid, carol.client().node());
    removal.await.unwrap();
    carol
        .update(|update| matches!(update, Update::Reaction { text, .. } if text.is_empty()))
        .await;

    Box::pin(carol.encryption.react(&room, mid, "spam"))
        .await
        .unwrap();
    let mute = |seconds| {
        alice
            .client()
            .mute_member(&id, carol.client().node(), Duration::from_secs(seconds))
    };
    mute(600).await.unwrap();
    let removal = Box::pin(carol.encryption.react(&room, mid, "")).await.unwrap();
    assert_eq!(removal.ciphertext_bytes, 0);
    mute(0).await.unwrap();
    room
}

/// One file goes from plain to plain, to encrypted, to encrypted, and to plain.
async fn forwarding(alice: &Device, bob: &Device, room: &Chat) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let name = "文".repeat(90) + ".pdf";
    let size = FILE.len() as u64;
    let file = Box::pin(
        alice
            .client()
            .upload(&to_alice, &name, "application/pdf", size, FILE),
    )
    .await;
    let sent = alice
        .client()
        .send_attachment(&to_alice, &file.unwrap(), "file")
        .await;
    sent.unwrap();
    let original = newest(alice, &to_alice).await;
    alice.client().forward(&original, &to_bob).await.unwrap();
    for from in [&to_alice, room] {
        let message = newest(bob, from).await;
        Box::pin(bob.encryption.forward(&message, room)).await.unwrap();
    }

    let decrypted = newest(alice, room).await;
    let refused = alice.client().forward(&decrypted, &to_bob).await;
    assert!(matches!(refused, Err(ForwardError::Encrypted)), "{refused:?}");
    let refused = Box::pin(alice.encryption.forward_as_plaintext(&decrypted, room)).await;
    assert!(matches!(refused, Err(Error::Encrypted)), "{refused:?}");
    let forwarded = Box::pin(alice.encryption.forward_as_plaintext(&decrypted, &to_bob)).await;
    let mid = forwarded.unwrap().mid.unwrap();
    let mut content = Vec::new();
    let file = Box::pin(bob.client().download(&to_alice, mid, .., &mut content)).await;
    assert!(content == FILE);
    assert_eq!(file.unwrap().name, "文".repeat(83) + ".pdf");
    let stored = bob.client().fetch_message(&to_alice, mid).await.unwrap().unwrap();
    let keys = stored.message.extend.unwrap();
    assert!(keys.contains_key(message::FORWARDED) && !keys.contains_key("tim.attachment_key"));
}

async fn search_clear_and_hide(alice: &Device, bob: &Device, room: &Chat) {
    let to_alice = alice.chat();
    let sent = alice.client().send_text(bob.client().node(), "last needle").await;
    let mid = sent.unwrap().mid.unwrap();
    let found = async |chat: Option<&Chat>| {
        let mut search = Search::new("NEEDLE", chat);
        let mut found = Vec::new();
        while !search.is_finished() {
            found.extend(Box::pin(bob.encryption.search(&mut search, 2)).await.unwrap());
        }
        found
    };
    let all = found(None).await;
    assert_eq!(texts(&all), ["last needle", "secret needle", "你好 Needle"]);
    assert_eq!(texts(&found(Some(room)).await), ["secret needle"]);
    let plain = bob.client().search(&mut Search::new("needle", None), 10).await;
    assert_eq!(texts(&plain.unwrap()), ["last needle", "你好 Needle"]);

    bob.client().clear_history(&to_alice, mid).await.unwrap();
    assert_eq!(listed(bob, &to_alice).await.unwrap().cleared_mid, Some(mid));
    bob.client().hide(&to_alice, None).await.unwrap();
    assert_eq!(listed(bob, &to_alice).await, None);
}

async fn links_and_announcements(alice: &mut Device, carol: &Device) {
    alice.client().create_room("news", true).await.unwrap();
    let room = alice.acknowledged(business::NEW_ROOM).await;
    let chat = Chat::Room(room.clone());
    alice
        .client()
        .pull_into_room(&room, carol.client().node())
        .await
        .unwrap();
    alice.acknowledged(business::PULL_ROOM).await;
    carol.client().decline_invitation(&room).await.unwrap();
    assert_eq!(listed(carol, &chat).await, None);

    let link = async || alice.client().create_link(&room, Duration::from_secs(600)).await;
    let revoked = link().await.unwrap();
    alice.client().revoke_links(&room).await.unwrap();
    assert!(carol.client().join_by_link(&revoked.token).await.is_err());
    assert!(carol.client().preview_link(&revoked.token).await.is_err());
    let token = link().await.unwrap().token;
    let preview = carol.client().preview_link(&token).await.unwrap();
    assert_eq!(
        (&preview.room, preview.name.as_str(), preview.members),
        (&room, "news", 1)
    );
    assert_eq!(preview.inviter, alice.client().node());
    assert_eq!(listed(carol, &chat).await, None);
    assert_eq!(carol.client().join_by_link(&token).await.unwrap(), room);
    alice.client().set_room_announcement(&room, true).await.unwrap();
    assert_eq!(listed(carol, &chat).await.unwrap().announcement, Some(true));
}

async fn accounts(cluster: &TestCluster, alice: &mut Device) {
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
    assert_eq!(
        alice.client().find_account("bob", None).await,
        Ok(Some(id.clone()))
    );
    assert_eq!(alice.client().find_account("Bob", None).await, Ok(None));
    let profile = TimUserBean {
        nick_name: Some("Robert".to_owned()),
        ..TimUserBean::default()
    };
    bob.change_profile(profile).await.unwrap();
    alice
        .update(|update| matches!(update, Update::Profile { account } if *account == id))
        .await;

    // The device's logout may overtake the response.
    bob.remove_device("phone").await.ok();
    let refused = connect(Credentials::none(), phone).await;
    assert!(matches!(refused, Err(ConnectError::LoginRefused(_))));
}
