//! Compares everything that a user has set or can see, before and after each kind of move.

use super::{Member, acquainted};
use crate::support::eventually;
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use tim_client::encryption::{Content, DeviceStore};
use tim_client::messenger::{Chat, ConversationList};
use tim_client::network::{HostChoice, Hosting, Join, JoinMode, Replace, StandbyChoice};
use tim_wire::structs::business;

/// Alice with a friend, a room, a file, a profile and preferences.
struct Furnished {
    net: Federation,
    alice: Member,
    bob: Member,
    file: i64,
    before: Vec<String>,
}

/// Returns the conversations with their settings and histories, the private names and the profile, as text.
#[tim_macros::boxed]
async fn visible(member: &mut Member) -> Vec<String> {
    let client = member.device.client().clone();
    let mut seen = Vec::new();
    let mut list = ConversationList::including_hidden();
    client.sync_conversations(&mut list).await.unwrap();
    for item in list.items() {
        let chat = Chat::of_item(item).unwrap();
        let settings = (item.pinned, item.muted, &item.contact, &item.topic, item.members);
        seen.push(format!("{chat:?} {settings:?} {:?}", member.history(&chat).await));
    }
    seen.sort();
    seen.push(format!("{:?}", member.device.encryption.device().await.names()));
    let own = member.key.address();
    client.request_profiles(&[&own]).await.unwrap();
    let profiles = member.device.event(|event| match event {
        tim_client::Event::Nodes(nodes) => nodes.usermap,
        _ => None,
    });
    let profile = &profiles.await[&own];
    seen.push(format!("{:?}", (&profile.name, &profile.cover)));
    seen
}

impl Furnished {
    async fn new(standby: StandbyChoice<'static>) -> Self {
        let (net, mut alice, mut bob) = Box::pin(acquainted(HostChoice::default().standby(standby))).await;
        let encryption = alice.device.encryption.clone();
        let client = encryption.client();
        client.create_room("plans", true).await.unwrap();
        let room = alice.device.acknowledged(business::NEW_ROOM).await;
        let in_room = Chat::Room(room.clone());
        Box::pin(encryption.enable(&in_room)).await.unwrap();
        Box::pin(encryption.add_members(&room, &[bob.key.address()]))
            .await
            .unwrap();
        bob.device
            .message_where(|message| message.bn_type == Some(business::PULL_ROOM))
            .await;
        for (chat, answered) in [(&bob.chat.clone(), &alice.chat.clone()), (&in_room, &in_room)] {
            alice.device.send(chat, "question").await;
            bob.device.send(answered, "answer").await;
            assert_eq!(
                (bob.next_text().await, alice.next_text().await),
                ("question".into(), "answer".into())
            );
        }
        let upload = Box::pin(encryption.upload(&bob.chat, "notes", "text/plain", 5, &b"notes"[..])).await;
        let sent = Box::pin(encryption.send_attachment(&bob.chat, &upload.unwrap(), "file")).await;
        assert_eq!(bob.next_text().await, "file");
        Box::pin(encryption.device().await.set_name(&bob.key.address(), "Bobby"))
            .await
            .unwrap();
        client.set_pinned(&in_room, true).await.unwrap();
        client.set_muted(&bob.chat, true).await.unwrap();
        let profile = tim_wire::TimUserBean {
            name: Some("Alice".to_owned()),
            cover: Some("a picture".to_owned()),
            ..Default::default()
        };
        client.change_profile(profile).await.unwrap();
        let before = visible(&mut alice).await;
        assert!(before.last().unwrap().contains("Alice"), "{before:?}");
        Self {
            net,
            alice,
            bob,
            file: sent.unwrap().sent.mid.unwrap(),
            before,
        }
    }

    #[tim_macros::boxed]
    async fn assert_file_is_readable(&self) {
        let encryption = &self.alice.device.encryption;
        let item = encryption
            .fetch_message(&self.bob.chat, self.file)
            .await
            .unwrap()
            .unwrap();
        let mut content = Vec::new();
        encryption
            .download(&self.bob.chat, &item.message, &mut content)
            .await
            .unwrap();
        assert_eq!(content, b"notes");
    }

    #[tim_macros::boxed]
    async fn assert_nothing_is_lost(&mut self) {
        assert_eq!(visible(&mut self.alice).await, self.before);
        let Self { alice, bob, .. } = self;
        Box::pin(
            alice
                .device
                .encryption
                .send(&bob.chat, Content::text("still friends")),
        )
        .await
        .unwrap();
        assert_eq!(bob.next_text().await, "still friends");
        bob.device.send(&alice.chat, "welcome back").await;
        while alice.next_text().await != "welcome back" {}
    }

    /// Moves Alice's device to an account on beta.
    async fn join_beta(self, mode: JoinMode) -> Self {
        let Member {
            key,
            chat,
            file,
            device,
            ..
        } = self.alice;
        device.client().clone().close().await;
        drop(device);
        eventually("the key file is free", async || {
            !DeviceStore::open(&file).unwrap().is_shared()
        })
        .await;
        let (owner, options) = Box::pin(Member::owner(&self.net, BETA, "alice")).await;
        let store = DeviceStore::open(&file).unwrap();
        let join = Join {
            mode,
            known: None,
            source: (mode == JoinMode::Only).then(|| store.state()),
        };
        let choice = HostChoice::default().standby(StandbyChoice::None);
        Box::pin(owner.join_network_with(&key, join, choice))
            .await
            .unwrap();
        drop(store);
        eventually("beta hosts the address", async || {
            owner.network().await.unwrap().state == Some(Hosting::Active)
        })
        .await;
        owner.close().await;
        let device = Member::connect(&options, &key, &file).await;
        Box::pin(device.encryption.device().await.set_up_address(&key, "phone"))
            .await
            .unwrap();
        let alice = Member {
            key,
            chat,
            options,
            file,
            device,
        };
        Self { alice, ..self }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn orderly_move_keeps_everything() {
    let it = Box::pin(Furnished::new(StandbyChoice::None)).await;
    let (old, _) = tim_client::Client::connect(it.alice.options.clone())
        .await
        .unwrap();
    let mut it = Box::pin(it.join_beta(JoinMode::Add)).await;
    Box::pin(old.leave_network(&it.alice.key)).await.unwrap();
    eventually("alpha has handed over", async || {
        old.network().await.unwrap().state.is_none()
    })
    .await;
    it.net.kill(ALPHA);
    it.assert_file_is_readable().await;
    it.assert_nothing_is_lost().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn forced_move_without_a_standby_restores_everything_but_files_from_the_device() {
    let mut it = Box::pin(Furnished::new(StandbyChoice::None)).await;
    it.alice.device.encryption.prepare_failover().await.unwrap();
    it.net.nothing_owed().await;
    it.net.kill(ALPHA);
    let mut it = Box::pin(it.join_beta(JoinMode::Only)).await;
    it.assert_nothing_is_lost().await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn recovery_key_restores_everything_after_the_host_and_the_device_are_lost() {
    let mut it = Box::pin(Furnished::new(StandbyChoice::Default)).await;
    let client = it.alice.device.client().clone();
    eventually("the standby has the file", async || {
        client.network().await.unwrap().files_copied == Some(1)
    })
    .await;
    it.net.until_synced(ALPHA).await;
    it.net.nothing_owed().await;

    client.close().await;
    it.net.wipe(ALPHA);
    let choice = HostChoice::default().replace(Replace::Unreachable);
    it.alice = Box::pin(Member::join(&it.net, GAMMA, "alice", it.alice.key, choice)).await;
    let hosts = it.alice.device.client().network().await.unwrap().hosts;
    let hosts = Vec::from_iter(hosts.into_iter().map(|host| host.id));
    assert_eq!(hosts, [it.net.id(BETA).to_string(), it.net.id(GAMMA).to_string()]);
    it.assert_file_is_readable().await;
    it.assert_nothing_is_lost().await;

    // The new host has adopted the standby.
    it.alice.device.encryption.prepare_failover().await.unwrap();
    it.net.until_synced(GAMMA).await;
    it.net.kill(GAMMA);
    eventually("the new device fails over", async || {
        it.alice.device.client().is_on_standby()
    })
    .await;
}
