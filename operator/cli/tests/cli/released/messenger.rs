//! The messenger extension serves a released version's edits, reactions, read positions, devices and
//! attachment.

use std::collections::HashMap;
use tim_client::messenger::{Chat, ConversationList, MessengerOptions};
use tim_client::{Client, Credentials, Options};

pub(super) async fn check(url: &str, facts: &HashMap<String, String>) {
    let credentials = Credentials::password("heidi", "fixture-password", "");
    let mut options = Options::new(url.parse().unwrap(), credentials);
    options.server.answer_timeout = crate::common::WAIT_TIMEOUT;
    let phone = MessengerOptions::default().device("heidi-phone");
    let (heidi, _events) = Client::connect_messenger(options, phone).await.unwrap();
    let devices = heidi.devices().await.unwrap();
    assert!(
        devices.iter().any(|device| device.id == "heidi-tablet"),
        "{devices:?}"
    );

    let direct = Chat::Peer(facts["frank"].clone());
    for chat in [&direct, &Chat::Room(facts["moderated_room"].clone())] {
        let edited = heidi
            .history_page(chat, None, 50)
            .await
            .unwrap()
            .messages
            .pop()
            .unwrap();
        assert_eq!(edited.message.data_string.as_deref(), Some("meet at 9"));
        assert!(edited.edited_at.is_some());
        let reactions = edited.reactions.unwrap();
        let reactions = Vec::from_iter(reactions.iter().map(|it| (&it.account, it.text.as_str())));
        assert_eq!(reactions, [(&facts["heidi"], "👍")]);
    }

    let reply = heidi
        .history_page(&direct, None, 1)
        .await
        .unwrap()
        .messages
        .remove(0);
    let map = reply.message.extend.unwrap()["tim.reply_to"].parse().unwrap();
    let mut content = Vec::new();
    let attachment = Box::pin(heidi.download(&direct, map, .., &mut content))
        .await
        .unwrap();
    assert_eq!(attachment.name, "map.png");
    assert!(content.into_iter().eq((0..=250).cycle().take(66_000)));

    let mut list = ConversationList::default();
    heidi.sync_conversations(&mut list).await.unwrap();
    let pinned = &list.items()[0];
    let room = &list.items()[1];
    assert_eq!((pinned.pinned, pinned.read_mid), (true, Some(map)));
    assert!(
        room.history_hidden == Some(true) && room.muted_until.is_some(),
        "{room:?}"
    );
    heidi.close().await;
}
