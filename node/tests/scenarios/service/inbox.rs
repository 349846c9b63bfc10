//! The budgets and limits of search, how hiding and clearing show in the list, and the cost of an unchanged
//! list.

use super::{create_room, membership, roster, start_with, user};
use crate::support::caches::SyncedList;
use crate::support::eventually;
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use futures::future::join_all;
use std::collections::BTreeMap;
use tim_core::conversation::{Declaration, Operation, Redeclaration, RoomOperation};
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_node_service::declared_rooms::WantedRoom;
use tim_node_service::messenger::Chat;
use tim_node_service::{Error, Outcome, Principal, Service, tim};
use tim_wire::extension::message::{EDIT, MENTIONS};
use tim_wire::extension::{TimConversation, TimRequest, TimResponse, op};
use tim_wire::structs::message_kind;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Encoding, Tid, TimMessage};

pub(super) fn text(chat: &Chat, text: &str) -> TimMessage {
    let (ms_type, to_tid, room_tid) = match chat {
        Chat::Peer(to) => (message_kind::DIRECT, Some(Tid::of(to.as_str())), None),
        Chat::Room(to) => (message_kind::ROOM, None, Some(Tid::of(to.as_str()))),
    };
    TimMessage {
        ms_type,
        od_type: NORMAL,
        to_tid,
        room_tid,
        data_string: Some(text.to_owned()),
        ..TimMessage::default()
    }
}

pub(super) async fn post(service: &Service, from: &Principal, message: TimMessage) -> Option<i64> {
    let command = tim::message_command(&service.runtime.ids, message).unwrap();
    match service.send_path.submit(from, command).await.unwrap() {
        Outcome::Stored { mid, .. } => Some(mid.0.cast_signed()),
        _ => panic!("not stored"),
    }
}

pub(super) fn request(op: &str, chat: Option<&Chat>, mid: Option<i64>) -> TimRequest {
    let (peer, room) = match chat {
        Some(Chat::Peer(peer)) => (Some(peer.to_string()), None),
        Some(Chat::Room(room)) => (None, Some(room.to_string())),
        None => (None, None),
    };
    TimRequest {
        op: op.to_owned(),
        peer,
        room,
        mid,
        ..TimRequest::default()
    }
}

pub(super) fn search(text: &str, token: Option<String>) -> TimRequest {
    TimRequest {
        text: Some(text.to_owned()),
        token,
        ..request(op::SEARCH, None, None)
    }
}

pub(super) async fn call(
    service: &Service,
    of: &Principal,
    request: TimRequest,
) -> Result<TimResponse, Error> {
    service.extension(of, request, usize::MAX).await
}

pub(super) async fn list(service: &Service, of: &Principal) -> Vec<TimConversation> {
    let page = call(service, of, request(op::CONVERSATIONS, None, None)).await;
    page.unwrap().conversations.unwrap()
}

/// Declares the room `order`.
pub(super) async fn declare_order(service: &Service, members: &[&Principal], is_archived: bool) -> RoomId {
    let declaration = Declaration {
        name: "order".to_owned(),
        tenant: Tenant::default(),
    };
    let wanted = WantedRoom {
        fields: Redeclaration {
            archived: Some(is_archived),
            ..Redeclaration::default()
        },
        members: Some(members.iter().map(|member| member.account.clone()).collect()),
        moderators: None,
    };
    let names = BTreeMap::new();
    let declared = service.declare_room(&declaration, wanted, &names);
    declared.await.unwrap().id
}

fn texts(page: &TimResponse) -> Vec<String> {
    let messages = page.messages.iter().flatten();
    messages
        .map(|item| item.message.data_string.clone().unwrap())
        .collect()
}

#[tim_macros::scenario]
async fn search_continues_after_each_budget_and_is_rate_limited() {
    for (messages_max, bytes_max) in [(3, 1 << 20), (1_000, 1)] {
        let (service, _node) = start_with(|config| {
            let search = &mut config.search;
            search.messages_per_request_max = messages_max;
            search.bytes_per_request_max = bytes_max;
            search.requests_per_minute = 20;
        })
        .await;
        let alice = user(&service, "alice").await;
        let chats = [
            Chat::Peer(alice.account.clone()),
            Chat::Room(create_room(&service, &alice).await),
        ];
        let mut mids = Vec::new();
        for (index, said) in [
            "吃饭 Old",
            "吃饭 old",
            "-",
            "-",
            "-",
            "-",
            "-",
            "-",
            "吃饭 OLD!",
            "吃饭 older",
        ]
        .into_iter()
        .enumerate()
        {
            // Conversations have no common order within one instant of the paused clock.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            mids.push(post(&service, &alice, text(&chats[index % 2], said)).await);
        }
        for (index, edited) in [(9, "-"), (2, "吃饭 old, edited")] {
            let edit = TimMessage {
                od_type: EDIT,
                mid: mids[index],
                ..text(&chats[index % 2], edited)
            };
            post(&service, &alice, edit).await;
        }
        let first = call(&service, &alice, search("饭 oLd", None)).await.unwrap();
        assert_eq!(first.more, Some(true));
        let mut found = texts(&first);
        let mut token = first.token.clone();
        while token.is_some() {
            let page = call(&service, &alice, search("饭 oLd", token)).await.unwrap();
            found.extend(texts(&page));
            token = page.token;
        }
        assert_eq!(found, ["吃饭 OLD!", "吃饭 old, edited", "吃饭 old", "吃饭 Old"]);
        for refused in [
            search("other", first.token),
            search("", None),
            search(&"x".repeat(257), None),
        ] {
            assert!(matches!(
                call(&service, &alice, refused).await,
                Err(Error::Invalid(_))
            ));
        }
        let burst = join_all((0..25).map(|_| call(&service, &alice, search("x", None)))).await;
        assert!(matches!(burst.last(), Some(Err(Error::RateLimited { .. }))));
    }
}

#[tim_macros::scenario]
async fn blocked_conversation_is_cleared_and_hidden_and_a_room_returns_with_news() {
    let (service, _node) = start_with(|_| {}).await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let [to_alice, to_bob] = [&alice, &bob].map(|to| Chat::Peer(to.account.clone()));
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    let mid = post(&service, &bob, text(&to_alice, "insult")).await;
    roster(&service, &alice, &bob, Operation::BlockAccount).await;
    let run = async |op, chat, mid| call(&service, &alice, request(op, Some(chat), mid)).await;
    assert!(matches!(
        run(op::CLEAR_HISTORY, &to_bob, Some(99)).await,
        Err(Error::Invalid(_))
    ));
    run(op::CLEAR_HISTORY, &to_bob, mid).await.unwrap();
    let row = list(&service, &alice).await.remove(0);
    assert_eq!((row.cleared_mid, row.preview, row.unread), (mid, None, 0));
    let waiting = service.history.undelivered(&alice).await.unwrap();
    assert!(waiting.iter().all(|entry| !entry.kind.is_message()));
    run(op::HIDE, &to_bob, None).await.unwrap();
    assert!(list(&service, &alice).await.is_empty());

    let id = create_room(&service, &bob).await;
    let room = Chat::Room(id.clone());
    let change = |operation| membership(&id, operation, None);
    service
        .send_path
        .submit(&alice, change(RoomOperation::Join))
        .await
        .unwrap();
    let first = post(&service, &bob, text(&room, "one")).await;
    run(op::HIDE, &room, first).await.unwrap();
    assert!(list(&service, &alice).await.is_empty());
    for mentioned in ["bob,alice", "bob", "*"] {
        let message = TimMessage {
            extend: Some([(MENTIONS.to_owned(), mentioned.to_owned())].into()),
            ..text(&room, mentioned)
        };
        post(&service, &bob, message).await;
    }
    let row = list(&service, &alice).await.remove(0);
    assert_eq!((row.unread, row.mentions), (4, None), "the sender is blocked");
    roster(&service, &alice, &bob, Operation::RemoveFriend).await;
    let mut rows = list(&service, &alice).await.into_iter();
    let row = rows.find(|row| row.room.is_some()).unwrap();
    assert_eq!((row.unread, row.mentions), (4, Some(2)));
    let forward = TimRequest {
        after: first,
        limit: Some(2),
        ..request(op::HISTORY, Some(&room), None)
    };
    let page = call(&service, &alice, forward).await.unwrap();
    assert_eq!(
        (texts(&page).join(" "), page.more),
        ("bob,alice bob".to_owned(), Some(true))
    );
    run(op::HIDE, &room, None).await.unwrap();
    assert!(list(&service, &alice).await.is_empty());
    for operation in [RoomOperation::Leave, RoomOperation::Join] {
        service.send_path.submit(&alice, change(operation)).await.unwrap();
    }
    assert_eq!(list(&service, &alice).await.len(), 1);
}

#[tim_macros::scenario]
async fn unchanged_list_and_permissions_read_only_the_journal() {
    let (service, _node) = start_with(|_| {}).await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    let chats = [
        Chat::Peer(bob.account.clone()),
        Chat::Room(create_room(&service, &alice).await),
    ];
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    let before = database.statements_sent();
    assert_eq!(list(&service, &alice).await.len(), chats.len());
    assert!(database.statements_sent() > before);

    let mut token: Option<String> = None;
    eventually("a sync and two checks with one statement each", async || {
        let before = database.statements_sent();
        let sync = TimRequest {
            token: token.take(),
            ..request(op::CONVERSATIONS, None, None)
        };
        token = call(&service, &alice, sync).await.unwrap().token;
        for chat in &chats {
            Box::pin(service.access.require_writable(&alice, chat))
                .await
                .unwrap();
        }
        database.statements_sent() == before + 3
    })
    .await;
}

#[tim_macros::scenario]
async fn first_sync_reuses_the_list_that_its_login_has_read() {
    let (service, (_node, cluster)) = start_with(|_| {}).await;
    let account = AccountId::new(cluster.register(0, "alice").await).unwrap();
    let log_in = || Box::pin(Raw::online(cluster.port(0), "alice", None, Encoding::Thrift));
    let mut alice = log_in().await;
    for _ in 0..8 {
        alice.new_room(OPEN, &[]).await;
    }
    service.runtime.journal.catch_up().await;
    let mut alice = log_in().await;
    let databases = &service.runtime.databases;
    let of_login = databases.recent_inbox_list(&account).await;
    assert_eq!(SyncedList::load(&mut alice).await.conversations.len(), 8);
    // Another read would have renewed its stamp.
    assert!(of_login.is_some() && databases.recent_inbox_list(&account).await == of_login);
    alice.new_room(OPEN, &[]).await;
    assert_eq!(SyncedList::load(&mut alice).await.conversations.len(), 9);
}

#[tim_macros::scenario]
async fn archived_room_does_not_count_towards_the_limit_of_rooms() {
    let (service, _node) = start_with(|config| config.limits.rooms_per_account_max = 1).await;
    let alice = user(&service, "alice").await;
    let founder = user(&service, "founder").await;
    let room = create_room(&service, &founder).await;
    let join = || membership(&room, RoomOperation::Join, None);
    declare_order(&service, &[&alice], false).await;
    let refused = service.send_path.submit(&alice, join()).await;
    assert!(matches!(refused, Err(Error::TooManyRooms(_))));
    declare_order(&service, &[&alice], true).await;
    service.send_path.submit(&alice, join()).await.unwrap();
}
