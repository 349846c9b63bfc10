//! Mentions far back in a long history. The reference model has the rules for short ones.

use super::inbox::{call, post, request, text};
use super::{create_room, membership, start_with, user};
use futures::future::join_all;
use tim_core::conversation::RoomOperation;
use tim_core::inbox::MAX_UNREAD;
use tim_node_service::messenger::Chat;
use tim_node_service::{Error, tim};
use tim_wire::TimMessage;
use tim_wire::extension::message::{ADDED_MENTIONS, EDIT, MENTIONS};
use tim_wire::extension::{TimRequest, op};

pub(super) fn mentioning(chat: &Chat, list: &str) -> TimMessage {
    TimMessage {
        extend: Some([(MENTIONS.to_owned(), list.to_owned())].into()),
        ..text(chat, list)
    }
}

fn edit(chat: &Chat, mid: i64, added: &str) -> TimMessage {
    TimMessage {
        od_type: EDIT,
        mid: Some(mid),
        extend: Some([(ADDED_MENTIONS.to_owned(), added.to_owned())].into()),
        ..text(chat, "edited")
    }
}

#[tim_macros::scenario]
async fn mention_stays_unseen_behind_ten_thousand_messages() {
    let (service, _node) = start_with(|_| {}).await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let id = create_room(&service, &alice).await;
    let join = membership(&id, RoomOperation::Join, None);
    service.send_path.submit(&bob, join).await.unwrap();
    let room = Chat::Room(id);
    let plain = post(&service, &alice, text(&room, "plain")).await.unwrap();
    let mention = post(&service, &alice, mentioning(&room, "bob")).await.unwrap();
    let mut newest = None;
    for _ in 0..100 {
        let batch = (0..100).map(|_| post(&service, &alice, text(&room, "-")));
        newest = join_all(batch).await.into_iter().flatten().max();
    }
    // Without a token, as on a new device.
    let listed = async || {
        let page = call(&service, &bob, request(op::CONVERSATIONS, None, None)).await;
        let item = page.unwrap().conversations.unwrap().remove(0);
        let count = item.unseen_mentions.as_ref().map(|unseen| unseen.len() as i32);
        assert_eq!(item.mentions, count);
        let unseen = item.unseen_mentions.into_iter().flatten();
        (
            item.unread,
            Vec::from_iter(unseen.map(|one| (one.mid, one.read_mid))),
        )
    };
    assert_eq!(
        listed().await,
        (MAX_UNREAD.cast_signed(), vec![(mention, mention)])
    );

    let read = async |mid| {
        call(&service, &bob, request(op::READ, Some(&room), mid))
            .await
            .unwrap()
    };
    read(newest).await;
    assert_eq!(listed().await, (0, vec![]));
    post(&service, &alice, edit(&room, mention, "bob")).await;
    assert_eq!(listed().await, (0, vec![]), "it had mentioned him before");
    post(&service, &alice, edit(&room, plain, "bob")).await;
    let position = newest.unwrap() + 2;
    assert_eq!(listed().await, (0, vec![(plain, position)]));
    read(Some(position)).await;
    assert_eq!(listed().await, (0, vec![]));

    let mut token = None;
    for (mid, key, more) in [(plain, ADDED_MENTIONS, true), (mention, MENTIONS, false)] {
        let next = TimRequest {
            token,
            limit: Some(1),
            ..request(op::MENTIONS, None, None)
        };
        let page = call(&service, &bob, next).await.unwrap();
        let message = page.messages.unwrap().remove(0).message;
        assert_eq!((message.mid, page.more), (Some(mid), Some(more)));
        assert_eq!(message.extend.unwrap()[key], "bob");
        token = page.token;
    }
}

#[tim_macros::scenario]
async fn edit_obeys_the_rules_for_mentions() {
    let (service, _node) = start_with(|_| {}).await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let id = create_room(&service, &alice).await;
    let join = membership(&id, RoomOperation::Join, None);
    service.send_path.submit(&bob, join).await.unwrap();
    let room = Chat::Room(id);
    let restriction = TimRequest {
        mention_everyone: Some("leaders".to_owned()),
        ..request(op::CONFIGURE_ROOM, Some(&room), None)
    };
    call(&service, &alice, restriction).await.unwrap();
    let mid = post(&service, &bob, text(&room, "plain")).await.unwrap();
    let command = |added| tim::message_command(&service.runtime.ids, edit(&room, mid, added));
    assert!(matches!(command("alice,"), Err(Error::Invalid(_))));
    let refusal = service.send_path.submit(&bob, command("*").unwrap()).await;
    assert!(refusal.unwrap_err().to_string().contains("mention everyone"));
}
