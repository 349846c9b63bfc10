//! Edits, reactions, history and moderation.

use super::{create_room, membership, roster, send, start, user};
use tim_core::conversation::{Operation, Refusal, RoomConfiguration, RoomOperation};
use tim_core::id::Mid;
use tim_node_service::history::{HistoryScope, PageRange};
use tim_node_service::messenger::{Chat, policy};
use tim_node_service::policy::Route;
use tim_node_service::{Error, Outcome, Principal, Service, tim};
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::message_kind;
use tim_wire::structs::operation::{NORMAL, REVOKE, STREAM};
use tim_wire::{Tid, TimMessage};

/// Sends a message as a client would. Returns the new entry's `mid`, or 0 if it was relayed.
async fn post(
    service: &Service,
    (from, chat): (&Principal, &Chat),
    (od_type, target): (i8, Option<Mid>),
    text: &str,
) -> Result<Mid, Error> {
    let mut message = TimMessage {
        od_type,
        mid: target.map(|mid| mid.0.cast_signed()),
        data_string: Some(text.to_owned()),
        ..TimMessage::default()
    };
    match chat {
        Chat::Peer(to) => {
            message.ms_type = message_kind::DIRECT;
            message.to_tid = Some(Tid::of(to.as_str()));
        }
        Chat::Room(to) => {
            message.ms_type = message_kind::ROOM;
            message.room_tid = Some(Tid::of(to.as_str()));
        }
    }
    let command = tim::message_command(&service.runtime.ids, message)?;
    Ok(match service.send_path.submit(from, command).await? {
        Outcome::Stored { mid, .. } => mid,
        Outcome::Relayed | Outcome::Unchanged => Mid(0),
    })
}

/// Pages through a history and returns the texts of each page.
async fn pages(
    service: &Service,
    (of, chat): (&Principal, &Chat),
    limit: u32,
    bytes: usize,
) -> Vec<Vec<String>> {
    let (peer, room) = match chat {
        Chat::Peer(peer) => (Some(peer.to_string()), None),
        Chat::Room(room) => (None, Some(room.to_string())),
    };
    let mut request = TimRequest {
        op: op::HISTORY.to_owned(),
        peer,
        room,
        limit: Some(limit.cast_signed()),
        ..TimRequest::default()
    };
    let mut pages = Vec::new();
    loop {
        let page = service.extension(of, request.clone(), bytes).await.unwrap();
        let items = page.messages.unwrap();
        request.mid = items.last().map(|item| item.message.mid.unwrap());
        pages.push(
            items
                .into_iter()
                .map(|item| item.message.data_string.unwrap())
                .collect(),
        );
        if page.more == Some(false) {
            return pages;
        }
    }
}

#[tim_macros::scenario]
async fn every_operation_has_a_declaration() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    for op in op::ALL.iter().filter(|op| policy(op).route == Route::Service) {
        let request = TimRequest {
            op: (*op).to_owned(),
            ..TimRequest::default()
        };
        let error = service.extension(&alice, request, usize::MAX).await.err();
        let is_unknown = matches!(&error, Some(Error::Invalid(text)) if text.starts_with("request.op: "));
        assert!(!is_unknown, "no feature declares {op}");
    }
}

#[tim_macros::scenario]
async fn invalid_requests_name_their_field() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let room = Some(create_room(&service, &alice).await.as_str().to_owned());
    type Change = fn(&mut TimRequest);
    let cases: [(&str, Change, &str); 18] = [
        ("nonsense", |_| {}, "op"),
        (op::HISTORY, |request| request.room = None, "peer"),
        (op::HISTORY, |request| request.peer = Some("bob".into()), "peer"),
        (op::HISTORY, |request| request.limit = Some(0), "limit"),
        (op::HISTORY, |request| request.mid = Some(-1), "mid"),
        (op::READ, |_| {}, "mid"),
        (op::MUTE_MEMBER, |_| {}, "account"),
        (
            op::MUTE_MEMBER,
            |request| request.account = Some("bob".into()),
            "seconds",
        ),
        (
            op::MUTE_MEMBER,
            |request| {
                request.account = Some("bob".into());
                request.seconds = Some(i64::MAX);
            },
            "seconds",
        ),
        (op::CONFIGURE_ROOM, |_| {}, "closed"),
        (op::UPLOAD, |request| request.name = Some("a".into()), "size"),
        (op::REMOVE_DEVICE, |_| {}, "device"),
        (op::PUT_KEYS, |request| request.record = Some("".into()), "record"),
        (
            op::RECORDS,
            |request| request.accounts = Some(vec!["bob".into(); 257]),
            "accounts",
        ),
        (
            op::PUT_GRANTS,
            |request| request.boxes = Some(Vec::new()),
            "boxes",
        ),
        (op::GRANTS, |_| {}, "sessions"),
        (op::PUT_MEMBER_LIST, |_| {}, "version"),
        (
            op::PUT_MEMBER_LIST,
            |request| {
                request.version = Some(1);
                request.member_list = Some("list".into());
                request.epoch = Some("-1".into());
            },
            "epoch",
        ),
    ];
    for (op, change, field) in cases {
        let mut request = TimRequest {
            op: op.to_owned(),
            room: room.clone(),
            ..TimRequest::default()
        };
        change(&mut request);
        let error = service.extension(&alice, request, usize::MAX).await.unwrap_err();
        let is_named =
            matches!(&error, Error::Invalid(text) if text.starts_with(&format!("request.{field}: ")));
        assert!(is_named, "{op}: {error}");
    }
}

#[tim_macros::scenario]
async fn own_conversation_pages_by_count_and_size_with_edits() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let own = (&alice, &Chat::Peer(alice.account.clone()));
    assert_eq!(pages(&service, own, 2, usize::MAX).await, [[""; 0]]);
    let mut mids = Vec::new();
    for text in ["a", "b", "c", "d", "e"] {
        mids.push(post(&service, own, (NORMAL, None), text).await.unwrap());
    }
    for (od_type, index, text) in [
        (EDIT, 1, "x"),
        (EDIT, 1, "B"),
        (REACTION, 1, "+"),
        (REVOKE, 2, ""),
    ] {
        post(&service, own, (od_type, Some(mids[index])), text)
            .await
            .unwrap();
    }
    assert_eq!(
        pages(&service, own, 2, usize::MAX).await,
        [["e", "d"], ["B", "a"]]
    );
    assert_eq!(pages(&service, own, 100, 1).await, [["e"], ["d"], ["B"], ["a"]]);

    // The store ends these pages by size.
    let large = "x".repeat(600 << 10);
    for _ in 0..3 {
        post(&service, own, (NORMAL, None), &large).await.unwrap();
    }
    let counts: Vec<_> = pages(&service, own, 100, usize::MAX)
        .await
        .iter()
        .map(Vec::len)
        .collect();
    assert_eq!(counts, [1, 1, 5]);
}

#[tim_macros::scenario]
async fn mute_and_close_stop_transient_and_private_messages() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let room = create_room(&service, &alice).await;
    let join = membership(&room, RoomOperation::Join, None);
    service.send_path.submit(&bob, join).await.unwrap();
    let chat = Chat::Room(room.clone());
    let expect = async |refusal: Option<Refusal>| {
        let expected = refusal.map(Error::Rule);
        for od_type in [NORMAL, STREAM, 31] {
            assert_eq!(
                post(&service, (&bob, &chat), (od_type, None), "").await.err(),
                expected
            );
        }
        assert_eq!(send(&service, &bob, &alice, Some(&room)).await.err(), expected);
        assert_eq!(service.access.require_writable(&bob, &chat).await.err(), expected);
    };
    let by_member = service.mute_member(&bob, &room, &alice.account, 60).await;
    assert_eq!(by_member, Err(Refusal::NotAllowed.into()));
    for (seconds, refusal) in [(600, Some(Refusal::Muted)), (0, None)] {
        service
            .mute_member(&alice, &room, &bob.account, seconds)
            .await
            .unwrap();
        expect(refusal).await;
    }
    for (closed, refusal) in [(true, Some(Refusal::RoomClosed)), (false, None)] {
        let change = RoomConfiguration {
            closed: Some(closed),
            ..RoomConfiguration::default()
        };
        service.configure_room(&alice, &room, change).await.unwrap();
        expect(refusal).await;
    }
}

#[tim_macros::scenario]
async fn many_reactions_are_counted_on_request_and_listed_in_pages() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let room = create_room(&service, &alice).await;
    let chat = Chat::Room(room.clone());
    let mut members = Vec::new();
    for number in 0..40 {
        let member = user(&service, &format!("member{number}")).await;
        let join = membership(&room, RoomOperation::Join, None);
        service.send_path.submit(&member, join).await.unwrap();
        members.push(member);
    }
    let mid = post(&service, (&alice, &chat), (NORMAL, None), "news")
        .await
        .unwrap();
    let react = async |member: &Principal, text: &str| {
        post(&service, (member, &chat), (REACTION, Some(mid)), text)
            .await
            .unwrap();
    };
    for member in &members {
        react(member, "+").await;
    }
    react(&members[20], "!").await;
    // An author can remove a counted reaction even after leaving.
    let leave = membership(&room, RoomOperation::Leave, None);
    service.send_path.submit(&members[21], leave).await.unwrap();
    react(&members[21], "").await;

    let viewer = &members[30];
    let request = |op: &str| TimRequest {
        op: op.to_owned(),
        room: Some(room.to_string()),
        ..TimRequest::default()
    };
    let message = async |count_reactions| {
        let request = TimRequest {
            count_reactions,
            ..request(op::HISTORY)
        };
        let page = service.extension(viewer, request, usize::MAX).await.unwrap();
        page.messages.unwrap().remove(0)
    };
    let whole = message(None).await;
    assert_eq!((whole.reactions.unwrap().len(), whole.more_reactions), (40, None));
    let counted = message(Some(true)).await;
    let listed = Vec::from_iter(counted.reactions.unwrap().into_iter().map(|one| one.account));
    let expected = members[..8].iter().chain([viewer]);
    assert_eq!(
        listed,
        Vec::from_iter(expected.map(|member| member.account.to_string()))
    );
    let counts = counted.more_reactions.unwrap();
    let counts = Vec::from_iter(counts.iter().map(|one| (one.text.as_str(), one.count)));
    assert_eq!(counts, [("+", 29), ("!", 1)]);

    let mut next = TimRequest {
        mid: Some(mid.0.cast_signed()),
        limit: Some(25),
        ..request(op::REACTIONS)
    };
    let mut found = 0;
    for more in [true, false] {
        let page = service.extension(viewer, next.clone(), usize::MAX).await.unwrap();
        assert_eq!(page.more, Some(more));
        found += page.reactions.unwrap().len();
        next.token = page.token;
    }
    assert_eq!(found, 39);
    assert!(service.extension(&members[21], next, usize::MAX).await.is_err());
}

#[tim_macros::scenario]
async fn undelivered_list_and_confirmation_skip_edits_and_reactions() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    let to_bob = (&alice, &Chat::Peer(bob.account.clone()));
    let mid = post(&service, to_bob, (NORMAL, None), "one").await.unwrap();
    for od_type in [EDIT, REACTION, NORMAL] {
        post(&service, to_bob, (od_type, Some(mid)), "two").await.unwrap();
    }
    let waiting = service.history.undelivered(&bob).await.unwrap();
    assert!(waiting.iter().all(|entry| !entry.kind.is_extension()));
    assert_eq!(waiting.iter().filter(|entry| entry.kind.is_message()).count(), 2);
    let ids = waiting.iter().map(|entry| entry.wire_id()).collect();
    service.history.confirm(&bob, &ids).await.unwrap();
    assert!(service.history.undelivered(&bob).await.unwrap().is_empty());

    let of = HistoryScope::Peer(alice.account.clone());
    let asked = PageRange::new(0, None, 10);
    let history = service
        .history
        .page(&bob.account, &of, asked, false)
        .await
        .unwrap();
    let first = &history[1];
    assert_eq!(
        (first.message.data_string.as_deref(), &first.reactions),
        (Some("two"), &None)
    );
}
