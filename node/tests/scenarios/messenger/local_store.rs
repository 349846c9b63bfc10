//! The markers that keep a device's stored messages equal to history.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::caches::{SyncedList, sync_counts};
use crate::support::messenger::{in_room, messenger_auth, request};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually};
use serde_json::Value;
use tim_client::messenger::{Markers, Revision};
use tim_wire::extension::{TimRequest, login, op};
use tim_wire::structs::business;
use tim_wire::{Encoding, TimAuth};

const CONFIG: &str = "[sessions]\nper_account_max = 10\nlogin_interval_seconds = 0\n\
    [storage.retention]\nentries_per_conversation_max = 6\ninterval_seconds = 1\n\
    [accounts.deletion]\nsettle_seconds = 1";

/// Alice's device with a local store. It keeps its sync token across logins.
struct Phone {
    session: Box<Raw>,
    list: SyncedList,
    /// The room's revisions so far.
    revisions: Vec<Revision>,
}

fn store_auth(device: Option<&str>) -> TimAuth {
    let mut auth = messenger_auth("alice", device);
    let extend = auth.extend.get_or_insert_default();
    extend.insert(login::STORE.to_owned(), "1".to_owned());
    auth
}

async fn log_in(cluster: &TestCluster) -> Box<Raw> {
    let auth = store_auth(Some("phone"));
    let mut session = Box::new(Box::pin(Raw::logged_in(cluster.port(0), &auth)).await);
    Box::pin(session.offline()).await;
    session
}

fn of_room(list: &SyncedList) -> Markers {
    let mut items = list.conversations.iter();
    Markers::of(items.find(|item| item.room.is_some()).unwrap())
}

impl Phone {
    async fn sync(&mut self) -> Markers {
        Box::pin(self.list.sync(&mut self.session)).await;
        of_room(&self.list)
    }

    async fn assert_kept(&mut self, cause: &str) {
        let revision = self.sync().await.revision;
        assert_eq!(Some(&revision), self.revisions.last(), "{cause}");
    }

    async fn assert_changed(&mut self, cause: &str) {
        let revision = self.sync().await.revision;
        let is_new = matches!(revision, Revision::Known(_)) && !self.revisions.contains(&revision);
        assert!(is_new, "{cause}: {revision:?} after {:?}", self.revisions);
        self.revisions.push(revision);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn markers_show_every_change_without_a_notice() {
    let site = Administered::start(1, CONFIG).await;
    let cluster = &site.cluster;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    cluster.await_trusted_caches().await;
    assert_eq!(cluster.try_login(0, &store_auth(None)).await.err(), Some(4104));
    let online =
        |name: &'static str| Box::pin(Raw::online(cluster.port(0), name, Some("laptop"), Encoding::Json));
    let mut laptop = Box::new(online("alice").await);
    let mut bob = Box::new(online("bob").await);
    let mut phone = Phone {
        session: log_in(cluster).await,
        list: SyncedList::default(),
        revisions: Vec::new(),
    };
    let room = bob.new_room(OPEN, &[alice_id.as_str()]).await;
    assert_eq!(phone.sync().await.revision, Revision::Empty);
    let mut items = phone.list.conversations.iter();
    assert!(
        items.all(|item| item.revision.is_some()),
        "also without a preview"
    );
    bob.send_text_in(&room, "first").await;
    phone.assert_changed("the first message").await;
    Box::pin(only_the_store_is_affected(
        cluster,
        &mut phone,
        &mut laptop,
        &bob_id,
    ))
    .await;

    bob.send_text_in(&room, "second").await;
    phone.session = log_in(cluster).await;
    phone.assert_kept("a message and a login").await;

    bob.performs(business::KICK_ROOM, &room, Some(alice_id.as_str()))
        .await;
    bob.performs(business::PULL_ROOM, &room, Some(alice_id.as_str()))
        .await;
    laptop.send_text_in(&room, "back again").await;
    phone.assert_changed("rejoining").await;

    let hide = TimRequest {
        history_hidden: Some(true),
        ..in_room(op::CONFIGURE_ROOM, &room)
    };
    bob.call(hide).await;
    phone.assert_changed("hidden history").await;

    let remove = TimRequest {
        device: Some("phone".to_owned()),
        ..request(op::REMOVE_DEVICE)
    };
    laptop.call(remove).await;
    phone.session = log_in(cluster).await;
    phone.assert_changed("the removal of the device").await;

    let path = format!("/accounts/{bob_id}");
    assert_eq!(site.api("DELETE", &path, Value::Null).await.0, 202);
    site.await_deletions(0).await;
    phone.assert_changed("the deletion of a sender").await;

    assert_eq!(phone.sync().await.floor_mid, 0);
    let mut mids = Vec::new();
    for number in 0..8 {
        mids.push(laptop.send_text_in(&room, &number.to_string()).await.mid.unwrap());
    }
    eventually("all but six messages expire", async || {
        phone.sync().await.floor_mid == mids[1]
    })
    .await;
    phone.assert_kept("retention").await;
}

async fn only_the_store_is_affected(
    cluster: &TestCluster,
    phone: &mut Phone,
    laptop: &mut Raw,
    bob_id: &str,
) {
    let admin_port = cluster.nodes[0].admin_port;
    eventually("an unchanged sync reads nothing", async || {
        let [before, ..] = sync_counts(admin_port).await;
        phone.sync().await;
        sync_counts(admin_port).await[0] > before
    })
    .await;

    // A list that was saved without markers has the same token.
    phone.list = SyncedList::load(laptop).await;
    assert_eq!(of_room(&phone.list).revision, Revision::Unknown);
    phone.assert_kept("a token without markers").await;

    laptop.send_text(bob_id, "from the laptop").await;
    loop {
        let (message, sync_id) = phone.session.unconfirmed_message().await;
        if message.data_string.as_deref() == Some("from the laptop") {
            assert!(sync_id.is_some(), "a pong must not confirm it");
            break;
        }
    }
}
