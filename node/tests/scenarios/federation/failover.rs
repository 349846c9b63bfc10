//! Real `tim-client` devices lose a host whose partner is their standby.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

mod moves;

use crate::support::device::Device;
use crate::support::federation::users::Owner;
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::raw::DOMAIN;
use crate::support::{TestCluster, WAIT_TIMEOUT, Wait, eventually};
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::network::{AddressLogin, HostChoice, Hosting, Join, StandbyState};
use tim_client::{Client, Credentials, Options};
use tim_wire::structs::{business, operation};

/// A user, and their only device.
struct Member {
    key: RecoveryKey,
    chat: Chat,
    options: Options,
    file: std::path::PathBuf,
    device: Device,
}

impl Member {
    async fn join(
        net: &Federation,
        site: usize,
        name: &str,
        key: RecoveryKey,
        choice: HostChoice<'_>,
    ) -> Self {
        let (owner, options) = Box::pin(Self::owner(net, site, name)).await;
        sendable(owner.join_network_with(&key, Join::default(), choice))
            .await
            .unwrap();
        loop {
            let network = owner.network().await.unwrap();
            if network.state == Some(Hosting::Active) && network.standby_state != Some(StandbyState::Copying)
            {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(100)).await;
        }
        owner.close().await;
        let file = net[site].directory.path().join(name);
        let device = Self::connect(&options, &key, &file).await;
        device
            .encryption
            .device()
            .await
            .set_up_address(&key, "phone")
            .await
            .unwrap();
        device.encryption.prepare_failover().await.unwrap();
        Self {
            chat: Chat::Peer(key.address()),
            key,
            options,
            file,
            device,
        }
    }

    /// Registers a local account, and logs in.
    async fn owner(net: &Federation, site: usize, name: &str) -> (Client, Options) {
        Owner::register(net, site, name).await.client.close().await;
        let credentials = Credentials::password(name, "secret", DOMAIN);
        let mut options = Options::new(net[site].client_url(0).parse().unwrap(), credentials);
        options.limits.request_timeout = WAIT_TIMEOUT;
        (Client::connect(options.clone()).await.unwrap().0, options)
    }

    #[tim_macros::boxed]
    async fn connect(options: &Options, key: &RecoveryKey, file: &std::path::Path) -> Device {
        let messenger = MessengerOptions::default().address(AddressLogin::new(key.address()));
        let store = DeviceStore::open(file).unwrap();
        assert!(!store.is_shared());
        let (encryption, events) = Encryption::connect(options.clone(), messenger, store)
            .await
            .unwrap();
        encryption.client().request_offline().await.unwrap();
        Device { encryption, events }
    }

    async fn restart(self, meanwhile: impl Future) -> Self {
        self.device.client().clone().close().await;
        drop(self.device);
        eventually("the key file is free", async || {
            !DeviceStore::open(&self.file).unwrap().is_shared()
        })
        .await;
        meanwhile.await;
        let device = Self::connect(&self.options, &self.key, &self.file).await;
        Self { device, ..self }
    }

    #[tim_macros::boxed]
    async fn befriend(&mut self, other: &mut Self) {
        let invitation = other.device.client().network().await.unwrap().invitation.unwrap();
        self.device.client().find_address(&invitation).await.unwrap();
        self.device
            .client()
            .add_friend(&other.key.address(), "")
            .await
            .unwrap();
        let is = |kind| move |message: &tim_wire::TimMessage| message.bn_type == Some(kind);
        other.device.message_where(is(business::ADD_ROSTER)).await;
        other
            .device
            .client()
            .add_friend(&self.key.address(), "")
            .await
            .unwrap();
        self.device.message_where(is(business::FRIEND)).await;
    }

    /// Returns the text of the next message of another user.
    async fn next_text(&mut self) -> String {
        let own = self.key.address();
        let fits = |message: &tim_wire::TimMessage| {
            message.od_type == operation::NORMAL && message.from_node() != Some(&own)
        };
        self.device.message_where(fits).await.data_string.unwrap()
    }

    /// Returns a conversation's decrypted texts, sorted.
    #[tim_macros::boxed]
    async fn history(&self, chat: &Chat) -> Vec<String> {
        let page = self
            .device
            .encryption
            .history_page(chat, None, 100)
            .await
            .unwrap();
        let mut texts = Vec::from_iter(
            page.messages
                .into_iter()
                .filter_map(|item| item.message.data_string),
        );
        texts.sort();
        texts
    }
}

/// Applications spawn the SDK's futures.
fn sendable<F: Future + Send>(future: F) -> F {
    future
}

/// Alice uses alpha, whose partner is beta, and Bob uses gamma. They are friends.
async fn acquainted(choice: HostChoice<'_>) -> (Federation, Member, Member) {
    let mut net = Federation::default();
    for _ in [ALPHA, BETA, GAMMA] {
        net.adopt(TestCluster::prepare(1, &["d0"]).steady().with_attachments(""));
    }
    net.pair(ALPHA, BETA);
    for site in [BETA, GAMMA] {
        net.configure(site, |settings| settings.bootstrap = vec![ALPHA, BETA]);
    }
    net.run_all().await;
    net.until_partner(ALPHA, BETA, "active").await;
    let mut alice = Box::pin(Member::join(
        &net,
        ALPHA,
        "alice",
        RecoveryKey::generate(),
        choice,
    ))
    .await;
    let mut bob = Box::pin(Member::join(
        &net,
        GAMMA,
        "bob",
        RecoveryKey::generate(),
        HostChoice::default(),
    ))
    .await;
    alice.befriend(&mut bob).await;
    (net, alice, bob)
}

#[tim_macros::scenario]
async fn device_fails_over_and_restores_what_its_host_has_not_passed_on() {
    let (mut net, mut alice, mut bob) = Box::pin(acquainted(HostChoice::default())).await;
    bob.device.send(&alice.chat, "1 from Bob").await;
    assert_eq!(alice.next_text().await, "1 from Bob");
    net.until_synced(ALPHA).await;
    net.nothing_owed().await;

    net.isolate(ALPHA);
    alice.device.send(&bob.chat, "2 only on alpha").await;
    let revoked = alice.device.send(&bob.chat, "revoked").await;
    alice
        .device
        .client()
        .revoke(&bob.key.address(), revoked)
        .await
        .unwrap();
    net.kill(ALPHA);
    assert_eq!(bob.next_text().await, "2 only on alpha");
    assert!(alice.device.client().is_on_standby());
    alice.device.send(&bob.chat, "3 through beta").await;
    assert_eq!(bob.next_text().await, "3 through beta");

    // A new run starts at the standby.
    let address = alice.chat.clone();
    let mut alice = Box::pin(alice.restart(bob.device.send(&address, "4 while offline"))).await;
    assert_eq!(alice.next_text().await, "4 while offline");

    net.reconnect(ALPHA);
    net.run(ALPHA).await;
    eventually("Alice is back on alpha", async || {
        alice.device.client().is_connected() && !alice.device.client().is_on_standby()
    })
    .await;
    net.kill(BETA);
    alice.device.send(&bob.chat, "5 alpha is back").await;
    assert_eq!(bob.next_text().await, "5 alpha is back");
    net.run(BETA).await;
    let expected = [
        "1 from Bob",
        "2 only on alpha",
        "3 through beta",
        "4 while offline",
        "5 alpha is back",
    ];
    net.nothing_owed().await;
    let mut wait = Wait::start();
    loop {
        let histories = [alice.history(&bob.chat).await, bob.history(&alice.chat).await];
        if histories == [expected; 2] {
            break;
        }
        assert!(wait.continues(), "{histories:?}");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}
