//! Rooms, profiles, presence and the account.

use tim_app::{
    ConversationId, EncryptionStatus, Error, Messenger, Options, Outgoing, ProfileChange, Report, RoomChange,
    Trust,
};

use super::World;
use super::content::stored;
use super::device::{PASSWORD, becomes, listed};

fn is_refused<T>(result: tim_app::Result<T>) -> bool {
    matches!(result, Err(Error::Rejected { .. }))
}

pub(super) async fn rooms(world: &World) {
    let alice = &*world.devices[0].messenger;
    let bob = &*world.devices[1].messenger;
    let name = alice.create_room("shed".into(), true).await.unwrap();
    let room = || name.clone();
    let member = || world.devices[1].account.clone();
    let id = ConversationId::Room { room: room() };
    bob.join_room(room()).await.unwrap();
    alice.reject_join(room(), member()).await.unwrap();
    assert!(is_refused(alice.reject_join(room(), member()).await));
    let token = alice.create_link(room(), 3600).await.unwrap().token;
    assert_eq!(bob.preview_link(token.clone()).await.unwrap().name, "shed");
    assert_eq!(bob.join_by_link(token.clone()).await, Ok(room()));
    alice.revoke_links(room()).await.unwrap();
    assert!(is_refused(bob.preview_link(token).await));
    assert_eq!(alice.invitations(room()).await, Ok(Vec::new()));

    let own = alice.timeline(id.clone()).await.unwrap();
    own.send(Outgoing::text("spam")).await.unwrap();
    let mid = stored(&own, "spam").await.mid.unwrap();
    let mut report = Report::default();
    report.mid = Some(mid);
    bob.report(id.clone(), report.clone()).await.unwrap();
    assert!(is_refused(alice.report(id.clone(), report).await));
    bob.timeline(id.clone())
        .await
        .unwrap()
        .react(mid, "x".into())
        .await
        .unwrap();
    let reactions = async || Ok(stored(&own, "spam").await.reactions.len());
    becomes(&reactions, |count| *count == 1).await;
    own.remove_reaction(mid, member()).await.unwrap();
    becomes(&reactions, |count| *count == 0).await;

    alice.mute_member(room(), member(), 3600).await.unwrap();
    listed(bob, |entry| entry.muted_until.is_some()).await;
    alice.mute_member(room(), member(), 0).await.unwrap();
    let mut change = RoomChange::default();
    change.topic = Some("barn".into());
    change.managers = Some(vec![member()]);
    change.is_announcement = Some(true);
    change.is_mention_everyone_restricted = Some(true);
    assert!(is_refused(bob.update_room(room(), change.clone()).await));
    alice.update_room(room(), change).await.unwrap();
    listed(bob, |it| {
        it.title == "barn" && it.is_moderator && it.is_announcement
    })
    .await;
    while bob.next_details_change().await.unwrap() != Some(id.clone()) {}
    let details = alice.room(room()).await.unwrap().unwrap();
    assert!(details.managers.contains(&member()) && details.is_mention_everyone_restricted);
    alice.suspend().await;
    assert_eq!(alice.room(room()).await, Ok(Some(details)));
    alice.resume().await;
    assert_eq!(alice.is_logged_in(u32::MAX).await, Ok(true));

    alice.ban_member(room(), member()).await.unwrap();
    assert_eq!(alice.banned(room()).await, Ok(vec![member()]));
    alice.dissolve_room(room()).await.unwrap();
    assert_eq!(alice.room(room()).await, Ok(None));
}

pub(super) async fn profiles_and_presence(world: &mut World) {
    let mut options = Options::default();
    options.presence = true;
    let watcher = &mut world.devices[2];
    watcher.messenger.close().await;
    watcher.messenger = Messenger::open_with(watcher.config.clone(), options)
        .await
        .unwrap();
    let alice = &*world.devices[2].messenger;
    let bob = &world.devices[1];
    listed(alice, |entry| entry.presence.is_some()).await;
    bob.messenger.set_presence("away".into()).await.unwrap();
    listed(alice, |entry| entry.presence.as_deref() == Some("away")).await;

    let mut change = ProfileChange::default();
    change.avatar = Some("data:,".into());
    change.extend = Some([("job".into(), "cook".into())].into());
    bob.messenger.update_profile(change).await.unwrap();
    let friends = alice.friends().await.unwrap();
    let profile = alice.profiles(friends).await.unwrap().remove(0);
    assert_eq!((&*profile.avatar, &*profile.extend["job"]), ("data:,", "cook"));
    bob.messenger.suspend().await;
    listed(alice, |entry| {
        entry.id == bob.direct() && entry.presence.is_none()
    })
    .await;
}

pub(super) async fn keys_password_and_deletion(mut world: World) {
    // After a restart, it has only its credential.
    let bob = Box::pin(world.devices.remove(1).kill()).await;
    let alice = &world.devices[0];
    bob.online().await;
    let own = &bob.messenger;
    own.reset_encryption(tim_app::generate_recovery_key())
        .await
        .unwrap();
    assert_eq!(own.encryption_status().await, Ok(EncryptionStatus::Ready));
    let identity = alice
        .messenger
        .identity(bob.account.clone())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(identity.trust, Trust::Changed);
    assert_eq!(own.fingerprint().await, Ok(Some(identity.fingerprint)));
    let ConversationId::Room { room } = bob.views[0].id.clone() else {
        unreachable!()
    };
    own.block_room(room.clone()).await.unwrap();
    assert_eq!(own.blocked_rooms().await, Ok(vec![room]));
    own.block(alice.account.clone()).await.unwrap();
    assert_eq!(own.blocked().await, Ok(vec![alice.account.clone()]));
    assert!(own.server_info().await.unwrap().attachment_used_bytes > 0);

    assert!(is_refused(
        own.change_password("wrong".into(), "a new secret".into()).await
    ));
    own.change_password(PASSWORD.into(), "a new secret".into())
        .await
        .unwrap();
    let bob = Box::pin(bob.kill()).await;
    assert_eq!(bob.messenger.is_logged_in(u32::MAX).await, Ok(true));
    assert!(is_refused(
        bob.messenger.delete_account(PASSWORD.into(), None).await
    ));
    bob.messenger
        .delete_account("a new secret".into(), None)
        .await
        .unwrap();
    assert!(!std::fs::exists(&bob.config.store_path).unwrap());

    let other = &world.devices[1];
    let mut devices = other.messenger.devices().await.unwrap().into_iter();
    other.messenger.close().await;
    let id = devices.find(|device| device.is_current).unwrap().id;
    alice.messenger.remove_device(id).await.unwrap();
    // The second run knows it without a request.
    for limit in [u32::MAX, 0] {
        let removed = Messenger::open(other.config.clone()).await.unwrap();
        assert_eq!(removed.is_logged_in(limit).await, Ok(false));
        assert_eq!(removed.account().await, Ok(Some(alice.account.clone())));
        assert!(removed.conversations().snapshot().await.unwrap().is_empty());
        removed.close().await;
    }
}
