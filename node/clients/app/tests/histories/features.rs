//! What a random history does not check.

use std::time::Duration;

use tim_app::{
    Contact, ConversationId, Error, Event, Item, ItemState, Messenger, Outgoing, Protection, Status,
    TimelineSnapshot,
};
use tim_client::messenger::MessengerOptions;
use tim_client::wire::TimPresence;
use tim_client::{Client, Credentials, Events, Options};

use super::device::{Device, PASSWORD, View, eventually};
use super::network::{Mode, Network};
use super::{World, content, management};

pub(super) async fn until(view: &View, holds: impl Fn(&TimelineSnapshot) -> bool) -> TimelineSnapshot {
    eventually(async || {
        Some(view.screen())
            .filter(&holds)
            .ok_or_else(|| format!("{:#?}", view.screen()))
    })
    .await
}

/// Waits until the last item has this state and text.
pub(super) async fn last(view: &View, state: &ItemState, text: &str) -> Item {
    let is_it = |item: &Item| item.state == *state && item.text.as_deref() == Some(text);
    until(view, |screen| screen.items.last().is_some_and(is_it))
        .await
        .items
        .pop()
        .unwrap()
}

pub(crate) async fn everyday_use(ports: &[u16]) {
    let mut world = Box::pin(World::new(ports, "everyday")).await;
    Box::pin(files_receipts_and_streams(&world)).await;
    Box::pin(contacts_and_failures(&world)).await;
    Box::pin(presence(&world)).await;
    let bob = Box::pin(fetch_and_repair(world.devices.remove(1), &world.devices[0])).await;
    let ConversationId::Room { room } = bob.views[0].id.clone() else {
        unreachable!()
    };
    bob.messenger.leave_room(room).await.unwrap();
    bob.messenger
        .delete_conversation(bob.views[1].id.clone())
        .await
        .unwrap();
    for view in &bob.views {
        until(view, |screen| screen.items.is_empty()).await;
    }
}

pub(crate) async fn content_and_management(ports: &[u16]) {
    let mut world = Box::pin(World::new(ports, "complete")).await;
    Box::pin(content::media_pins_and_forwarding(&world)).await;
    Box::pin(content::jump_to_a_message(&world)).await;
    Box::pin(content::mentions_and_the_unread_mark(&world)).await;
    Box::pin(management::rooms(&world)).await;
    Box::pin(management::profiles_and_presence(&mut world)).await;
    Box::pin(management::keys_password_and_deletion(world)).await;
}

async fn files_receipts_and_streams(world: &World) {
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    // Alice shows the room only after Bob has read it.
    alice.messenger.watch(None);
    for (index, protection) in [Protection::Plain, Protection::Unverified]
        .into_iter()
        .enumerate()
    {
        let writer = &alice.views[index];
        let reader = &bob.views[index];
        let file = Some(world.file());
        writer
            .timeline
            .send(Outgoing {
                file,
                ..Outgoing::text("cat")
            })
            .await
            .unwrap();
        let item = last(reader, &ItemState::Sent, "cat").await;
        assert_eq!(item.protection, protection);
        let path = world.directory.path().join("download");
        Box::pin(
            reader
                .timeline
                .download(item.mid.unwrap(), path.to_str().unwrap().to_owned()),
        )
        .await
        .unwrap();
        assert_eq!(std::fs::read(path).unwrap(), [7; 5000]);

        reader.timeline.mark_read().await.unwrap();
        alice.messenger.watch(Some(writer.id.clone()));
        until(writer, |screen| {
            screen
                .details
                .receipts
                .iter()
                .any(|receipt| Some(receipt.mid) == item.mid)
        })
        .await;
    }
    let writer = &alice.views[0];
    let reader = &bob.views[0];
    writer.timeline.send_typing().await.unwrap();
    until(reader, |screen| screen.details.typing == [alice.account.clone()]).await;
    let stream = writer.timeline.start_stream().await.unwrap();
    stream.write("one ".into()).await.unwrap();
    last(reader, &ItemState::Growing, "one ").await;
    stream.write("two".into()).await.unwrap();
    stream.finish().await.unwrap();
    last(reader, &ItemState::Sent, "one two").await;
    assert!(reader.screen().details.typing.is_empty());
    assert!(alice.views[1].timeline.start_stream().await.is_err());
}

async fn contacts_and_failures(world: &World) {
    let network = Network::start(&world.ports, Duration::ZERO);
    let mut carol = Box::pin(Device::new(
        "carol",
        &world.directory.path().join("carol"),
        network,
    ))
    .await;
    let alice = &world.devices[0];
    assert_eq!(
        carol.messenger.find_account(alice.name.clone()).await,
        Ok(Some(alice.account.clone()))
    );
    carol.show(vec![alice.direct()]).await;
    let view = &carol.views[0];
    let id = view.timeline.send(Outgoing::text("too early")).await.unwrap();
    until(view, |screen| {
        matches!(
            screen.items[..],
            [Item {
                state: ItemState::Failed { .. },
                ..
            }]
        )
    })
    .await;

    carol.messenger.set_name("Carol".into()).await.unwrap();
    carol
        .messenger
        .add_friend(alice.account.clone(), String::new())
        .await
        .unwrap();
    eventually(async || {
        let is_shown = alice
            .list()
            .iter()
            .any(|entry| entry.title == "Carol" && entry.contact == Contact::Incoming);
        is_shown
            .then_some(())
            .ok_or_else(|| format!("{:#?}", alice.list()))
    })
    .await;
    alice
        .messenger
        .add_friend(carol.account.clone(), String::new())
        .await
        .unwrap();
    view.timeline.retry(id).await.unwrap();
    assert_eq!(last(view, &ItemState::Sent, "too early").await.id, id);
    Box::pin(join_requests_and_foreign_logins(alice, &carol)).await;
}

async fn join_requests_and_foreign_logins(alice: &Device, carol: &Device) {
    let ConversationId::Room { room } = alice.views[0].id.clone() else {
        unreachable!()
    };
    assert!(matches!(
        carol.messenger.members(room.clone()).await,
        Err(Error::Rejected { .. })
    ));
    carol.messenger.join_room(room.clone()).await.unwrap();
    let system = alice.messenger.timeline(ConversationId::System).await.unwrap();
    let request = eventually(async || {
        system
            .snapshot()
            .await
            .unwrap()
            .items
            .pop()
            .ok_or("no request".to_owned())
    })
    .await;
    alice
        .messenger
        .add_member(request.join_request.unwrap(), request.sender)
        .await
        .unwrap();
    assert_eq!(carol.messenger.members(room).await.unwrap().len(), 3);

    let foreign = carol.messenger.login(alice.name.clone(), PASSWORD.into()).await;
    assert!(matches!(foreign, Err(Error::InvalidInput { .. })));
    carol.online().await;
}

/// Returns the `subStatus` of the next presence that shows an account as online.
async fn next_presence(events: &mut Events, account: &str) -> Option<i8> {
    eventually(async || {
        while let Some(event) = events.try_next() {
            if let tim_client::Event::Presence(presence) = event
                && presence.offline != Some(true)
                && presence
                    .from_tid
                    .as_ref()
                    .is_some_and(|from| from.node == account)
            {
                return Ok(presence.sub_status);
            }
        }
        Err("no presence".to_owned())
    })
    .await
}

/// Alice watches Bob as the chat page does.
async fn presence(world: &World) {
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    bob.messenger.suspend().await;
    let server = format!("ws://127.0.0.1:{}", world.ports[0]).parse().unwrap();
    let options = Options::new(server, Credentials::password(&alice.name, PASSWORD, ""));
    let connect = Client::connect_messenger(options, MessengerOptions::default().device("page"));
    let (page, mut events) = Box::pin(connect).await.unwrap();

    // If the fetch announced him too, a second announcement would precede the response.
    assert_eq!(bob.messenger.fetch(u32::MAX).await, Ok(true));
    // A cancelled logout costs neither the announcement nor the outbox.
    let view = &bob.views[0];
    view.timeline.send(Outgoing::text("queued")).await.unwrap();
    bob.network.set(Mode::Stalled);
    let logout = Box::pin(bob.messenger.logout_within(true, u32::MAX));
    tokio::time::timeout(Duration::from_millis(100), logout)
        .await
        .unwrap_err();
    bob.network.set(Mode::OPEN);
    bob.messenger.resume().await;
    assert_eq!(next_presence(&mut events, &bob.account).await, None);
    last(view, &ItemState::Sent, "queued").await;
    bob.online().await;
    let request = TimPresence {
        sub_status: Some(1),
        ..TimPresence::default()
    };
    page.send_presence(&request).await.unwrap();
    assert_eq!(next_presence(&mut events, &bob.account).await, Some(2));
    page.close().await;
}

async fn fetch_and_repair(bob: Device, alice: &Device) -> Device {
    bob.messenger.suspend().await;
    alice.views[1]
        .timeline
        .send(Outgoing::text("pushed"))
        .await
        .unwrap();
    last(&alice.views[1], &ItemState::Sent, "pushed").await;
    let peeked = tim_app::peek(bob.config.clone(), u32::MAX).await.unwrap();
    let previews: Vec<_> = peeked
        .into_iter()
        .filter_map(|entry| entry.preview?.text)
        .collect();
    assert!(previews.contains(&"pushed".to_owned()), "{previews:?}");
    assert_eq!(bob.messenger.fetch(u32::MAX).await, Ok(true));
    let is_pushed =
        |event| matches!(event, Event::Message { item, .. } if item.text.as_deref() == Some("pushed"));
    while !is_pushed(bob.messenger.next_event().await.unwrap()) {}

    // The repaired store still has the login, the keys and the outbox.
    bob.views[1].timeline.send(Outgoing::text("kept")).await.unwrap();
    bob.messenger.close().await;
    assert_eq!(
        tim_app::repair_store(bob.config.clone())
            .await
            .unwrap()
            .unsent_kept,
        1
    );
    let bob = Box::pin(bob.kill()).await;
    last(&alice.views[1], &ItemState::Sent, "kept").await;
    until(&bob.views[1], |screen| {
        screen.items.iter().filter(|item| item.text.is_some()).count() == 3
    })
    .await;
    bob
}

/// `respond` sets the send hook's response to later messages.
pub(crate) async fn moderation(ports: &[u16], respond: impl Fn(&'static [u8])) {
    let directory = tempfile::TempDir::new().unwrap();
    let network = Network::start(ports, Duration::ZERO);
    let mut alice = Box::pin(Device::new("alice", &directory.path().join("alice"), network)).await;
    respond(br#"{"results": [{"action": "allow"}]}"#);
    let room = alice.messenger.create_room("garden".into(), true).await.unwrap();
    alice.show(vec![ConversationId::Room { room }]).await;
    let view = &alice.views[0];
    until(view, |screen| screen.details.is_synced).await;

    respond(br#"{"results": [{"action": "replace", "content": {"dataString": "**** it"}}]}"#);
    let is_sent = |item: &Item| item.state == ItemState::Sent;
    view.timeline.send(Outgoing::text("darn it")).await.unwrap();
    let screen = until(view, |screen| screen.items.iter().any(is_sent)).await;
    assert_eq!(screen.items[0].text.as_deref(), Some("**** it"));
    respond(br#"{"results": [{"action": "replace", "content": {"dataString": "****"}}]}"#);
    view.timeline
        .edit(screen.items[0].mid.unwrap(), "darn".into())
        .await
        .unwrap();
    let is_replaced = |item: &Item| item.edited_at.is_some() && item.text.as_deref() == Some("****");
    until(view, |screen| screen.items.iter().any(is_replaced)).await;

    respond(br#"{"results": [{"action": "refuse", "reason": "no vegetables"}]}"#);
    view.timeline.send(Outgoing::text("a turnip")).await.unwrap();
    let is_refused =
        |item: &Item| matches!(&item.state, ItemState::Failed { reason } if reason.contains("no vegetables"));
    let before = until(view, |screen| screen.items.last().is_some_and(is_refused)).await;
    alice.network.set(Mode::Down);
    let alice = Box::pin(alice.kill()).await;
    assert_eq!(alice.views[0].screen().items.last(), before.items.last());
}

/// Returns the round trips after the login until a device with keys and an open timeline is up to date.
pub(crate) async fn reconnect_round_trips(ports: &[u16]) -> u32 {
    /// Those of the WebSocket upgrade and the login.
    const LOGIN: u32 = 2;
    let mut world = Box::pin(World::new(ports, "reconnect")).await;
    for view in &world.devices[0].views {
        view.timeline.send(Outgoing::text("hello")).await.unwrap();
    }
    Box::pin(world.converge()).await;
    let bob = world.devices.remove(1);
    bob.messenger.close().await;
    let network = Network::start(ports, Duration::from_millis(200));
    let mut config = bob.config;
    config.server.clone_from(&network.server);
    let mut round_trips = 0;
    // The first logins may find changes of the list that the device has only predicted.
    for _ in 0..3 {
        let messenger = Messenger::open(config.clone()).await.unwrap();
        let timeline = messenger.timeline(bob.views[0].id.clone()).await.unwrap();
        let online = Event::Status {
            status: Status::Online,
        };
        while messenger.next_event().await.unwrap() != online {}
        while !timeline.snapshot().await.unwrap().details.is_synced {
            timeline.next().await.unwrap();
        }
        round_trips = network.round_trips() - LOGIN;
        messenger.close().await;
    }
    round_trips
}

/// The server refuses the receipts that follow `watch`, so they must come with the history.
pub(crate) async fn receipts_after_joining(ports: &[u16]) {
    let directory = tempfile::TempDir::new().unwrap();
    let network = || Network::start(ports, Duration::ZERO);
    let mut alice = Box::pin(Device::new("alice", &directory.path().join("alice"), network())).await;
    let mut bob = Box::pin(Device::new("bob", &directory.path().join("bob"), network())).await;
    let room = alice.messenger.create_room("garden".into(), false).await.unwrap();
    let id = ConversationId::Room { room: room.clone() };
    bob.messenger.watch(Some(id.clone()));
    alice.show(vec![id.clone()]).await;
    let view = &alice.views[0];
    view.timeline.send(Outgoing::text("hello")).await.unwrap();
    let item = last(view, &ItemState::Sent, "hello").await;
    view.timeline.mark_read().await.unwrap();
    // This waits for the server to store the position, so that no event reports it to Bob.
    alice.messenger.mark_unread(id.clone()).await.unwrap();

    bob.messenger.join_room(room).await.unwrap();
    bob.show(vec![id]).await;
    let screen = until(&bob.views[0], |screen| !screen.details.receipts.is_empty()).await;
    assert_eq!(screen.details.receipts[0].account, alice.account);
    assert_eq!(Some(screen.details.receipts[0].mid), item.mid);
}
