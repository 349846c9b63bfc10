//! An app with the option `gaps` returns to a long backlog in an encrypted conversation.

use std::time::Duration;

use tim_app::{Event, ItemState, Messenger, Options, Outgoing};
use tokio::time::timeout;

use super::World;
use super::features::{last, until};

const MISSED: usize = 260;

pub(crate) async fn long_backlog(ports: &[u16]) {
    let mut world = Box::pin(World::new(ports, "gaps")).await;
    world.devices[2].messenger.close().await;
    let mut bob = world.devices.remove(1);
    let writer = &world.devices[0].views[1];
    let mut mids = Vec::new();
    for text in ["old", "revoked"] {
        writer.timeline.send(Outgoing::text(text)).await.unwrap();
        mids.extend(last(&bob.views[1], &ItemState::Sent, text).await.mid);
    }
    bob.messenger.close().await;
    last(writer, &ItemState::Sent, "revoked").await;
    writer.timeline.edit(mids[0], "edited".into()).await.unwrap();
    writer.timeline.revoke(mids[1]).await.unwrap();
    let mut expected = vec!["edited".to_owned()];
    expected.extend((0..MISSED).map(|number| number.to_string()));
    for text in &expected[1..] {
        writer.timeline.send(Outgoing::text(text.as_str())).await.unwrap();
    }
    last(writer, &ItemState::Sent, &expected[MISSED]).await;

    let mut options = Options::default();
    options.gaps = true;
    bob.messenger = Messenger::open_with(bob.config.clone(), options).await.unwrap();
    let mut delivered = 0;
    while let Ok(event) = timeout(Duration::from_secs(5), bob.messenger.next_event()).await {
        delivered += usize::from(matches!(event.unwrap(), Event::Message { .. }));
    }
    assert_eq!(delivered, 19);
    // Without a connection, only a stored message can be looked up.
    bob.messenger.suspend().await;
    bob.show(vec![world.devices[0].direct()]).await;
    let view = &bob.views[2];
    for mid in mids {
        let stored = view.timeline.look_up(mid).await;
        assert!(stored.is_err(), "{stored:?}");
    }
    bob.messenger.resume().await;
    bob.online().await;
    while view.timeline.load_older().await.unwrap() {}
    until(view, |screen| {
        screen
            .items
            .iter()
            .filter_map(|item| item.text.as_ref())
            .eq(&expected)
    })
    .await;
}
