//! Voice messages, thumbnails, pins, forwarding, and timelines that open at a message.

use std::collections::HashMap;
use std::time::Duration;

use tim_app::{Error, Item, ItemState, Outgoing, Protection, Thumbnail, Timeline, TimelineSnapshot};

use super::World;
use super::device::{Device, becomes, listed};
use super::network::Network;

const PNG: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x03\0\0\0\x02";

async fn shown(timeline: &Timeline, fits: impl Fn(&TimelineSnapshot) -> bool) -> TimelineSnapshot {
    becomes(async || timeline.snapshot().await, fits).await
}

pub(super) async fn stored(timeline: &Timeline, text: &str) -> Item {
    let is_it = |item: &Item| item.mid.is_some() && item.text.as_deref() == Some(text);
    let screen = shown(timeline, |screen| screen.items.iter().any(is_it)).await;
    screen.items.into_iter().find(is_it).unwrap()
}

pub(super) async fn media_pins_and_forwarding(world: &World) {
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    for (index, text) in ["plain", "secret"].into_iter().enumerate() {
        let writer = &alice.views[index].timeline;
        let reader = &bob.views[index].timeline;
        let mut message = Outgoing::text("listen");
        let mut file = world.file();
        file.media_type = "audio/ogg".into();
        let media = (Some(4200), Some(Thumbnail::new(PNG.into(), "image/png")));
        message.file = Some(file);
        message.is_burnable = true;
        (message.voice_millis, message.thumbnail) = media.clone();
        writer.send(message).await.unwrap();
        let item = stored(reader, "listen").await;
        assert_eq!(item.extend["media.voice_millis"], "4200");
        let mid = item.mid.unwrap();

        reader.load_pins().await.unwrap();
        writer.pin(mid, true).await.unwrap();
        shown(reader, |screen| screen.details.pins.len() == 1).await;
        writer.edit(mid, text.into()).await.unwrap();
        shown(reader, |screen| {
            screen.details.pins[0].text.as_deref() == Some(text)
        })
        .await;

        let target = &bob.views[1 - index];
        if index == 1 {
            let refused = reader.forward(mid, target.id.clone(), false).await;
            assert!(matches!(refused, Err(Error::InvalidInput { .. })), "{refused:?}");
        }
        reader.forward(mid, target.id.clone(), true).await.unwrap();
        let copy = stored(&target.timeline, text).await;
        assert_eq!((copy.voice_millis, copy.thumbnail), media);
        assert_eq!(
            (copy.is_forwarded, copy.protection == Protection::Plain),
            (true, index == 1)
        );

        writer
            .edit_content(mid, "new".into(), Some(vec![1]), HashMap::new())
            .await
            .unwrap();
        let item = stored(reader, "new").await;
        assert_eq!((item.data, item.extend.len()), (Some(vec![1]), 0));
        assert!(item.is_burnable);
        match index {
            0 => writer.revoke(mid).await.map(drop).unwrap(),
            _ => reader.burn(mid).await.unwrap(),
        }
        shown(reader, |screen| screen.details.pins.is_empty()).await;
        assert_eq!(
            reader.look_up(mid).await.unwrap().unwrap().state,
            ItemState::Erased
        );
    }
    Box::pin(upload_progress(world)).await;
}

async fn upload_progress(world: &World) {
    let alice = &world.devices[0];
    let timeline = &alice.views[0].timeline;
    let mut message = Outgoing::text("slow");
    let network = Network::start(&world.ports, Duration::from_millis(200));
    let slow = Box::pin(Device::new(
        &alice.name,
        &world.directory.path().join("slow"),
        network,
    ))
    .await;
    let own = slow.messenger.timeline(alice.views[0].id.clone()).await.unwrap();
    message.file = Some(world.file());
    own.send(message).await.unwrap();
    shown(&own, |screen| {
        screen.items.iter().any(|item| item.upload_percent == Some(100))
    })
    .await;
    stored(timeline, "slow").await;
}

/// A new device has none of the messages.
pub(super) async fn jump_to_a_message(world: &World) {
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    let view = &bob.views[0];
    for number in 0..30 {
        alice.views[0]
            .timeline
            .send(Outgoing::text(number.to_string()))
            .await
            .unwrap();
    }
    let newest = stored(&view.timeline, "29").await.mid.unwrap();
    let first = stored(&view.timeline, "0").await.mid.unwrap();
    view.timeline.mark_read_up_to(first).await.unwrap();
    listed(&bob.messenger, |entry| entry.unread == 29).await;
    view.timeline.set_draft_reply_to(Some(first)).await.unwrap();
    assert_eq!(view.timeline.draft_reply_to().await, Ok(Some(first)));

    let network = Network::start(&world.ports, Duration::ZERO);
    let tablet = Box::pin(Device::new(
        &bob.name,
        &world.directory.path().join("tablet"),
        network,
    ))
    .await;
    let timeline = tablet.messenger.timeline(view.id.clone()).await.unwrap();
    assert_eq!(timeline.look_up(first).await.unwrap().unwrap().text.unwrap(), "0");
    assert_eq!(timeline.look_up(newest + 1).await, Ok(None));
    for is_online in [true, false] {
        timeline.show_around(first).await.unwrap();
        let screen = timeline.snapshot().await.unwrap();
        let end = screen.items.last().unwrap().text.as_deref();
        assert_eq!((end, screen.details.has_newer), (Some("25"), true), "{is_online}");
        assert_eq!(timeline.load_newer().await, Ok(false));
        stored(&timeline, "29").await;
        tablet.messenger.suspend().await;
    }
}

pub(super) async fn mentions_and_the_unread_mark(world: &World) {
    use super::device::listed;
    let alice = &world.devices[0];
    let bob = &world.devices[1];
    for (index, text) in ["plain call", "secret call"].into_iter().enumerate() {
        let writer = &alice.views[index].timeline;
        let reader = &bob.views[index].timeline;
        let id = &bob.views[index].id;
        let shows = async |mids: &[i64], is_marked: bool| {
            listed(&bob.messenger, |entry| {
                let unseen = entry.unseen_mentions.iter().map(|mention| &mention.mid);
                entry.id == *id && unseen.eq(mids) && entry.is_marked_unread == is_marked
            })
            .await;
        };
        writer.send(Outgoing::text(text)).await.unwrap();
        let mid = stored(reader, text).await.mid.unwrap();
        reader.mark_read().await.unwrap();
        let mentions = vec![bob.account.clone()];
        writer
            .edit_mentioning(mid, format!("{text}!"), mentions.clone())
            .await
            .unwrap();
        writer.edit(mid, format!("{text}!!")).await.unwrap();
        assert_eq!(
            stored(reader, &format!("{text}!!")).await.added_mentions,
            mentions
        );
        bob.messenger.mark_unread(id.clone()).await.unwrap();
        shows(&[mid], true).await;
        let found = bob.messenger.mentions(None, 1).await.unwrap().found.remove(0);
        assert_eq!(
            (&found.conversation, found.item.text),
            (id, Some(format!("{text}!!")))
        );
        reader.mark_read().await.unwrap();
        shows(&[], false).await;
        // A new mark comes from the server, which must have removed the mention by then.
        bob.messenger.mark_unread(id.clone()).await.unwrap();
        shows(&[], true).await;
        reader.mark_read().await.unwrap();
    }
}
