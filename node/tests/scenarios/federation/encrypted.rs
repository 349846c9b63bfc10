//! End-to-end encryption between real `tim-client` devices on two clusters.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::WAIT_TIMEOUT;
use crate::support::databases::Databases;
use crate::support::device::Device;
use crate::support::federation::users::Owner;
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::raw::DOMAIN;
use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey};
use tim_client::messenger::{Chat, MessengerOptions};
use tim_client::network::{AddressLogin, Join, JoinMode};
use tim_client::{Client, Credentials, Options};
use tim_core::id::{AccountId, Seq};
use tim_core::placement;
use tim_store::{EntriesAfter, load};
use tim_wire::extension::message::ENCRYPTED_PLACEHOLDER;
use tim_wire::structs::{business, operation};

const MARKER: &str = "xyzzy-secret";

/// An address, and its only device.
struct Member {
    address: String,
    invitation: String,
    device: Device,
}

impl Member {
    async fn join(net: &Federation, site: usize) -> Self {
        Owner::register(net, site, "alice").await.client.close().await;
        let credentials = Credentials::password("alice", "secret", DOMAIN);
        let mut options = Options::new(net[site].client_url(0).parse().unwrap(), credentials);
        options.limits.request_timeout = WAIT_TIMEOUT;
        let (owner, _events) = Box::pin(Client::connect(options.clone())).await.unwrap();
        let key = RecoveryKey::generate();
        let first = Join {
            mode: JoinMode::New,
            ..Join::default()
        };
        let joined = owner.join_network(&key, first).await.unwrap();
        let login = AddressLogin::new(key.address()).token(owner.address_token().await.unwrap());
        let store = DeviceStore::open(&net[site].directory.path().join("device")).unwrap();
        let connecting = Encryption::connect(options, MessengerOptions::default().address(login), store);
        let (encryption, events) = Box::pin(connecting).await.unwrap();
        Box::pin(encryption.device().await.set_up_address(&key, "phone"))
            .await
            .unwrap();
        encryption.client().request_offline().await.unwrap();
        Self {
            address: key.address(),
            invitation: joined.invitation.unwrap(),
            device: Device { encryption, events },
        }
    }

    async fn notice(&mut self, business_type: i32) {
        self.device
            .message_where(|message| message.bn_type == Some(business_type))
            .await;
    }

    async fn befriend(&mut self, other: &mut Self) {
        let client = self.device.client();
        assert!(client.find_address(&other.invitation).await.unwrap().is_some());
        client.add_friend(&other.address, MARKER).await.unwrap();
        other.notice(business::ADD_ROSTER).await;
        let client = other.device.client();
        client.add_friend(&self.address, MARKER).await.unwrap();
        self.notice(business::FRIEND).await;
    }

    async fn create_room(&mut self) -> String {
        self.device.client().create_room("plans", true).await.unwrap();
        self.device.acknowledged(business::NEW_ROOM).await
    }

    async fn tell(&self, recipient: &mut Self) {
        let chat = Chat::Peer(recipient.address.clone());
        let send = || {
            Box::pin(
                self.device
                    .encryption
                    .send_with_id(&chat, 7, Content::text(MARKER), None),
            )
        };
        let outcome = send().await.unwrap();
        assert_eq!(outcome.excluded, []);
        assert_eq!(send().await.unwrap().sent.mid, outcome.sent.mid, "a retry");
        let message = recipient
            .device
            .message_where(|message| message.od_type == operation::NORMAL)
            .await;
        assert!(
            Protection::of(&message).is_decrypted(),
            "{:?}",
            Protection::of(&message)
        );
        assert_eq!(message.data_string.as_deref(), Some(MARKER));
    }
}

#[tim_macros::scenario]
async fn content_is_unreadable_on_the_link_and_in_both_databases() {
    let net = Federation::start(&[1, 1]).await;
    let mut one = Box::pin(Member::join(&net, ALPHA)).await;
    let mut other = Box::pin(Member::join(&net, BETA)).await;
    Box::pin(one.befriend(&mut other)).await;
    one.tell(&mut other).await;
    other.tell(&mut one).await;

    let [one, other] = [&one, &other].map(|device| AccountId::new(&device.address).unwrap());
    let conversation = placement::direct_conversation(&one, &other);
    for (site, peer) in [(ALPHA, BETA), (BETA, ALPHA)] {
        let (database, epoch) = Databases::of(&net[site]).await.at(&conversation.0);
        let query = EntriesAfter {
            conversation,
            epoch,
            after: Seq(0),
            limit: 100,
            max_bytes: usize::MAX,
        };
        let entries = load::entries_after(&database, query).await.unwrap();
        let stored: Vec<u8> = entries.iter().flat_map(|entry| entry.body.to_vec()).collect();
        for (place, bytes) in [("database", stored), ("link", net.traffic(site, peer))] {
            let text = String::from_utf8_lossy(&bytes);
            assert!(
                text.contains(ENCRYPTED_PLACEHOLDER) && !text.contains(MARKER),
                "{place} of {site}"
            );
        }
        assert!(!net[site].log(0).contains(MARKER));
    }
}

#[tim_macros::scenario]
async fn member_whose_host_is_down_reads_a_sender_that_it_has_never_met() {
    let net = Federation::start(&[1, 1, 1]).await;
    let mut alice = Box::pin(Member::join(&net, ALPHA)).await;
    let mut bob = Box::pin(Member::join(&net, BETA)).await;
    let mut dave = Box::pin(Member::join(&net, GAMMA)).await;
    let room = alice.create_room().await;
    let chat = Chat::Room(room.clone());
    Box::pin(alice.device.encryption.enable(&chat)).await.unwrap();
    for member in [&mut bob, &mut dave] {
        Box::pin(alice.befriend(member)).await;
        let accounts = [member.address.clone()];
        Box::pin(alice.device.encryption.add_members(&room, &accounts))
            .await
            .unwrap();
        member.notice(business::PULL_ROOM).await;
    }
    net.nothing_owed().await;

    net.isolate(GAMMA);
    let contact = Box::pin(bob.device.encryption.device().await.contact(&dave.address)).await;
    assert_eq!(contact.unwrap_err().code(), "keysUnavailable");
    let sent = Box::pin(bob.device.encryption.send(&chat, Content::text(MARKER))).await;
    assert_eq!(sent.unwrap().excluded, []);
    net.reconnect(GAMMA);
    let message = dave
        .device
        .message_where(|message| message.od_type == operation::NORMAL)
        .await;
    assert_eq!(message.data_string.as_deref(), Some(MARKER));
}
