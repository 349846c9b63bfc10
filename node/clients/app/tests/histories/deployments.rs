//! Apps on several clusters.

use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tim_app::{Config, Contact, ConversationId, Hosting, JoinMode, Messenger, Options, Outgoing, Protection};

use super::content::stored;
use super::device::{Device, PASSWORD, becomes, listed};
use super::network::{Mode, Network};

/// The app knows only a relay to the first data centre, which `kill` ends.
pub(crate) async fn failover(port: u16, kill: impl FnOnce()) {
    let directory = TempDir::new().unwrap();
    let network = Network::start(&[port], Duration::ZERO);
    let alice = Box::pin(Device::new("alice", &directory.path().join("store"), network)).await;
    alice.messenger.close().await;
    let mut options = Options::default();
    options.failover = true;
    let open = async || {
        Messenger::open_with(alice.config.clone(), options.clone())
            .await
            .unwrap()
    };
    let messenger = open().await;
    assert_eq!(messenger.is_logged_in(u32::MAX).await, Ok(true));
    // Virtual time, for the route and for replication.
    tokio::time::sleep(Duration::from_secs(5)).await;
    messenger.close().await;
    alice.network.set(Mode::Down);
    kill();
    let messenger = open().await;
    let timeline = messenger.timeline(alice.direct()).await.unwrap();
    timeline.send(Outgoing::text("elsewhere")).await.unwrap();
    stored(&timeline, "elsewhere").await;
}

fn config(directory: &TempDir, name: &str, port: u16) -> Config {
    let path = format!("{}/{name}{port}", directory.path().display());
    Config::new(
        &format!("ws://127.0.0.1:{port}"),
        &path,
        tim_app::generate_store_key(),
    )
}

async fn register(directory: &TempDir, name: &str, port: u16) -> Arc<Messenger> {
    let messenger = Messenger::open(config(directory, name, port)).await.unwrap();
    Box::pin(messenger.register(name.into(), PASSWORD.into(), None))
        .await
        .unwrap();
    messenger
}

/// The ports belong to two clusters of one network.
pub(crate) async fn addresses(ports: [u16; 2]) {
    let directory = TempDir::new().unwrap();
    let mut users = Vec::new();
    let mut settings = Vec::new();
    for port in ports {
        let owner = register(&directory, "alice", port).await;
        let key = tim_app::generate_recovery_key();
        let joined = owner
            .join_network(key.clone(), JoinMode::New, None)
            .await
            .unwrap();
        assert_eq!(owner.network().await.unwrap().address, joined.address);
        // An account has one session, which its address needs for a login.
        owner.suspend().await;
        let mut options = Options::default();
        options.address.clone_from(&joined.display_address);
        let config = config(&directory, "address", port);
        let messenger = Messenger::open_with(config.clone(), options.clone())
            .await
            .unwrap();
        messenger.login("alice".into(), PASSWORD.into()).await.unwrap();
        messenger.set_up_encryption(key.clone()).await.unwrap();
        users.push((messenger, joined, owner, key));
        settings.push((config, options));
    }
    let mut timelines = Vec::new();
    for (index, contact) in [Contact::Incoming, Contact::Friend].into_iter().enumerate() {
        let (own, ..) = &users[index];
        let (other, joined, ..) = &users[1 - index];
        let find = async || own.find_address(joined.invitation.clone().unwrap()).await;
        let found = becomes(find, Option::is_some).await.unwrap();
        own.add_friend(found.address.unwrap(), String::new())
            .await
            .unwrap();
        listed(other, |entry| entry.contact == contact).await;
        let account = found.display_address.unwrap();
        timelines.push(own.timeline(ConversationId::Direct { account }).await.unwrap());
    }
    timelines[0].send(Outgoing::text("far")).await.unwrap();
    assert_eq!(
        stored(&timelines[1], "far").await.protection,
        Protection::Verified
    );

    // The first address moves to the other cluster, where its store stays in use.
    let (messenger, joined, owner, key) = &users[0];
    messenger.close().await;
    owner.resume().await;
    let spare = register(&directory, "spare", ports[1]).await;
    spare
        .join_network(key.clone(), JoinMode::Add, joined.invitation.clone())
        .await
        .unwrap();
    becomes(
        async || spare.network().await,
        |network| network.state == Some(Hosting::Active),
    )
    .await;
    becomes(async || owner.network().await, |network| network.hosts.len() == 2).await;
    owner.leave_network(key.clone()).await.unwrap();
    becomes(async || owner.network().await, |network| network.state.is_none()).await;
    owner.close().await;
    spare.close().await;
    let (mut config, options) = settings.remove(0);
    config.server = format!("ws://127.0.0.1:{}", ports[1]);
    let moved = Messenger::open_with(config, options).await.unwrap();
    moved.login("spare".into(), PASSWORD.into()).await.unwrap();
    let account = users[1].1.address.clone().unwrap();
    let timeline = moved.timeline(ConversationId::Direct { account }).await.unwrap();
    stored(&timeline, "far").await;
    timeline.send(Outgoing::text("moved")).await.unwrap();
    stored(&timelines[1], "moved").await;
}
