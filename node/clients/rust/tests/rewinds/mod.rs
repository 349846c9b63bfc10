//! What the client does when the server's rewind epoch changes.

use std::time::Duration;

use tim_client::encryption::{DeviceStore, Encryption};
use tim_client::messenger::{ConversationList, MessengerOptions, Update};
use tim_client::wire::extension::{TimConversation, TimEvent, TimResponse, event, op};
use tim_client::wire::{ErrorCode, TimError};
use tim_client::{Client, Events};

use crate::fake_server::{FakeServer, Session, options};

async fn connect(server: &FakeServer, epoch: Option<i64>) -> (Client, Events, Session) {
    let connecting = Client::connect_messenger(options(&[server]), MessengerOptions::default());
    let (connected, session) = tokio::join!(Box::pin(connecting), server.accept_with_epoch(epoch));
    let (client, events) = connected.unwrap();
    (client, events, session)
}

async fn notify(session: &mut Session, kind: &str, epoch: i64) {
    let event = Some(TimEvent {
        kind: kind.to_owned(),
        rewind_epoch: Some(epoch),
        ..TimEvent::default()
    });
    let response = TimResponse {
        event,
        ..TimResponse::default()
    };
    session.send_extension(&response).await;
}

async fn next_update(client: &Client, events: &mut Events) -> Update {
    loop {
        if let Some(update) = client.updates(&events.next().await.unwrap()).pop() {
            return update;
        }
    }
}

fn outage() -> TimResponse {
    let error = TimError {
        code: Some(ErrorCode::Database.number()),
        info: None,
    };
    TimResponse {
        error: Some(error),
        ..TimResponse::default()
    }
}

/// Syncs the list with a server that has one conversation, and returns the token that the client has sent.
async fn sync(
    client: &Client,
    session: &mut Session,
    list: &mut ConversationList,
    key: &str,
) -> Option<String> {
    let item = TimConversation {
        key: key.to_owned(),
        ..TimConversation::default()
    };
    let page = TimResponse {
        conversations: Some(vec![item]),
        token: Some(key.to_owned()),
        ..TimResponse::default()
    };
    let (synced, request) = tokio::join!(
        Box::pin(client.sync_conversations(list)),
        Box::pin(session.answer(page))
    );
    synced.unwrap();
    request.token
}

#[tokio::test]
async fn each_new_epoch_is_reported_once_and_starts_the_list_over() {
    let server = FakeServer::start().await;
    let (client, mut events, mut session) = connect(&server, Some(5)).await;
    let mut list = ConversationList::restore(Some("saved".to_owned()), Vec::new()).with_rewind_epoch(5);
    let token = sync(&client, &mut session, &mut list, "lost").await;
    assert_eq!(token.as_deref(), Some("saved"));

    notify(&mut session, event::REWIND, 6).await;
    assert_eq!(next_update(&client, &mut events).await, Update::Rewind);
    assert_eq!(sync(&client, &mut session, &mut list, "kept").await, None);
    assert_eq!((list.items().len(), list.rewind_epoch()), (1, 6));

    for (epoch, has_changed) in [(Some(6), false), (None, true), (Some(7), true)] {
        drop(session);
        session = server.accept_with_epoch(epoch).await;
        notify(&mut session, event::REWIND, epoch.unwrap_or_default()).await;
        notify(&mut session, event::CHANGED, 0).await;
        if has_changed {
            assert_eq!(next_update(&client, &mut events).await, Update::Rewind);
        }
        let update = next_update(&client, &mut events).await;
        assert_eq!(update, Update::Changed { chat: None });
        assert_eq!(client.rewind_epoch(), epoch.unwrap_or_default());
    }
}

#[tokio::test]
async fn last_push_request_is_repeated_until_it_succeeds() {
    let server = FakeServer::start().await;
    let (client, _events, mut session) = connect(&server, None).await;
    let registering = Box::pin(client.register_push("web", "endpoint"));
    let (registered, first) = tokio::join!(registering, Box::pin(session.answer(TimResponse::default())));
    registered.unwrap();
    // The response to a later request shows that the client's task has the registration.
    sync(&client, &mut session, &mut ConversationList::default(), "any").await;

    notify(&mut session, event::REWIND, 1).await;
    for response in [outage(), TimResponse::default()] {
        let again = session.answer(response).await;
        assert_eq!((&again.op, &again.address), (&first.op, &first.address));
    }

    // A slow machine may have let the client repeat it once more.
    let answering = async { while session.answer(TimResponse::default()).await.op != op::UNREGISTER_PUSH {} };
    let (unregistered, ()) = tokio::join!(Box::pin(client.unregister_push()), Box::pin(answering));
    unregistered.unwrap();
    drop(session);
    let mut session = server.accept_with_epoch(Some(2)).await;
    assert_eq!(
        session.answer(TimResponse::default()).await.op,
        op::UNREGISTER_PUSH
    );
}

#[tokio::test]
async fn encryption_reads_its_keys_after_a_rewind_despite_an_outage() {
    let server = FakeServer::start().await;
    let (client, _events, mut session) = connect(&server, None).await;
    let _encryption = Encryption::new(client, DeviceStore::in_memory()).unwrap();
    notify(&mut session, event::REWIND, 1).await;
    for response in [outage(), TimResponse::default()] {
        assert_eq!(session.answer(response).await.op, op::KEYS);
    }
}

#[tokio::test]
async fn repair_releases_the_device_during_an_outage() {
    let server = FakeServer::start().await;
    let (client, _events, mut session) = connect(&server, None).await;
    let encryption = Encryption::new(client, DeviceStore::in_memory()).unwrap();
    notify(&mut session, event::REWIND, 1).await;
    session.answer(outage()).await;
    let failing = async {
        loop {
            session.answer(outage()).await;
        }
    };
    // Other operations retry for 60 s.
    let locking = tokio::time::timeout(Duration::from_secs(50), encryption.device());
    tokio::select! {
        locked = locking => assert!(locked.is_ok()),
        () = Box::pin(failing) => {}
    }
}
