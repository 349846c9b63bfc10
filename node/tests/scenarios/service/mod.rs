//! The service layer's rules, called directly on one node.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod calls;
mod catch_up;
mod cost;
mod inbox;
mod jobs;
mod long_lists;
mod mentions;
mod messenger;
mod reads;
mod references;
mod search_filters;
mod tenant_settings;

use crate::support::TestCluster;
use futures::FutureExt;
use std::sync::Arc;
use tim_config::AccountIds;
use tim_config::NodeConfig;
use tim_core::border::account::Provenance;
use tim_core::conversation::{Operation, Refusal, RoomOperation};
use tim_core::id::{AccountId, DeviceClass, Mid, RoomId};
use tim_node::{ConfigSource, Environment, Node};
use tim_node_runtime::session::{Receiver, Sender};
use tim_node_service::{Body, Command, Error, Outcome, Prepared, Principal, Service, Transient, tim};
use tim_store::Account;
use tim_wire::{IdScheme, Tid, TimMessage};

/// Starts a node on the test's own runtime. Its account IDs are names.
async fn start_with(change: impl FnOnce(&mut NodeConfig)) -> (Arc<Service>, (Node, TestCluster)) {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let mut node = launch(&cluster, |config| {
        config.accounts.ids = AccountIds::Names;
        change(config);
    })
    .await;
    (node.ready().await.unwrap(), (node, cluster))
}

/// Starts a cluster's first node on the test's own runtime.
async fn launch(cluster: &TestCluster, change: impl FnOnce(&mut NodeConfig)) -> Node {
    cluster.write_configs();
    let source = ConfigSource {
        files: vec![cluster.nodes[0].directory.join("node.toml")],
        environment: [].into(),
    };
    let mut config = tim_config::load(&source.files, &source.environment).unwrap();
    change(&mut config);
    let environment = Environment {
        clock: None,
        transport: None,
        metrics: Arc::new(String::new),
        source,
        system: tim_node::SystemLimits::default(),
    };
    Node::start(config, environment).await.unwrap()
}

async fn start() -> (Arc<Service>, (Node, TestCluster)) {
    start_with(|_| {}).await
}

async fn user(service: &Service, name: &str) -> Principal {
    let id = AccountId::new(name).unwrap();
    let account = Account {
        id: id.clone(),
        password_hash: String::new(),
        created_ns: 0,
        profile: Vec::new(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    service.runtime.databases.create_account(&account).await.unwrap();
    Principal::user(id, &Sender::new(Tid::of(name)), DeviceClass(0))
}

fn body(within: Option<&RoomId>) -> Body {
    let room_tid = within.map(|room| Tid::of(room.as_str()));
    let message = TimMessage {
        room_tid,
        ..TimMessage::direct("anyone", 1)
    };
    match tim::message_command(&IdScheme::default().with_names_as_ids(), message) {
        Ok(Command::SendDirect { body, .. }) => body,
        other => panic!("{other:?}"),
    }
}

fn direct(to: &Principal, within: Option<&RoomId>, operation: Operation) -> Command {
    Command::SendDirect {
        to: to.account.clone(),
        within: within.cloned(),
        operation,
        body: body(within),
    }
}

/// Sends a stored and a transient message, which must get the same decision.
async fn send(
    service: &Service,
    from: &Principal,
    to: &Principal,
    within: Option<&RoomId>,
) -> Result<Mid, Error> {
    let relay = Command::Relay {
        to: Receiver::Account(to.account.clone()),
        within: within.cloned(),
        content: Transient::Message(body(within)),
    };
    let relayed = service.send_path.submit(from, relay).await;
    let stored = service
        .send_path
        .submit(from, direct(to, within, Operation::Message))
        .await;
    assert_eq!(relayed.err(), stored.clone().err());
    match stored? {
        Outcome::Stored { mid, .. } => Ok(mid),
        Outcome::Relayed | Outcome::Unchanged => panic!("not stored"),
    }
}

async fn roster(service: &Service, from: &Principal, peer: &Principal, operation: Operation) {
    let command = Command::Roster {
        peer: peer.account.clone(),
        operation,
        text: String::new(),
    };
    service.send_path.submit(from, command).await.unwrap();
}

async fn create_room(service: &Service, founder: &Principal) -> RoomId {
    let command = Command::CreateRoom {
        earlier: None,
        topic: "topic".to_owned(),
        private: false,
    };
    let Ok(Outcome::Stored { room: Some(room), .. }) = service.send_path.submit(founder, command).await
    else {
        panic!("no room was created");
    };
    room
}

fn membership(room: &RoomId, operation: RoomOperation, target: Option<&Principal>) -> Command {
    let target = target.map(|target| target.account.clone());
    Command::Membership {
        room: room.clone(),
        operation,
        target,
        text: String::new(),
    }
}

#[tim_macros::scenario]
async fn users_need_friendship_and_their_messages_need_no_lookup() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    assert_eq!(
        send(&service, &alice, &bob, None).await,
        Err(Refusal::NotFriends.into())
    );
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    send(&service, &alice, &bob, None).await.unwrap();
    let prepared = service
        .send_path
        .prepare(&alice, direct(&bob, None, Operation::Message))
        .now_or_never();
    assert!(matches!(prepared, Some(Ok(Prepared::Store(draft))) if !draft.submission.vouched));
}

#[tim_macros::scenario]
async fn administrators_and_policies_replace_friendship_but_not_a_block() {
    for has_policy in [false, true] {
        let (service, _node) =
            start_with(|config| config.accounts.allow_non_friend_messages = has_policy).await;
        let alice = user(&service, "alice").await;
        let bob = user(&service, "bob").await;
        let sender = if has_policy {
            alice.clone()
        } else {
            Principal::administered(alice.account.clone(), None)
        };
        let missing = Principal::administered(AccountId::new("missing").unwrap(), None);
        assert_eq!(
            send(&service, &sender, &missing, None).await,
            Err(Error::NoSuchAccount)
        );
        assert_eq!(
            send(&service, &missing, &bob, None).await,
            Err(Error::NoSuchAccount)
        );
        send(&service, &sender, &bob, None).await.unwrap();
        roster(&service, &bob, &alice, Operation::BlockAccount).await;
        assert_eq!(
            send(&service, &sender, &bob, None).await,
            Err(Refusal::Blocked.into())
        );
    }
}

#[tim_macros::scenario]
async fn a_shared_room_authorises_a_message_and_its_burn_after_leaving() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let room = create_room(&service, &alice).await;
    assert_eq!(
        send(&service, &alice, &bob, Some(&room)).await,
        Err(Refusal::NotAMember.into())
    );
    service
        .send_path
        .submit(&bob, membership(&room, RoomOperation::Join, None))
        .await
        .unwrap();
    let seq = send(&service, &alice, &bob, Some(&room)).await.unwrap();
    service
        .send_path
        .submit(&bob, membership(&room, RoomOperation::Leave, None))
        .await
        .unwrap();
    service
        .send_path
        .submit(&bob, direct(&alice, None, Operation::Burn(seq)))
        .await
        .unwrap();
}

#[tim_macros::scenario]
async fn only_the_system_sends_system_messages() {
    let (service, _node) = start().await;
    let alice = user(&service, "alice").await;
    let notify = || Command::Notify {
        to: alice.account.clone(),
        body: body(None),
    };
    assert_eq!(
        service.send_path.submit(&alice, notify()).await,
        Err(Refusal::NotAllowed.into())
    );
    service
        .send_path
        .submit(&Principal::system(), notify())
        .await
        .unwrap();
}

#[tim_macros::scenario]
async fn former_member_cannot_list_a_rooms_members() {
    let (service, _node) = start().await;
    let room = create_room(&service, &user(&service, "alice").await).await;
    let bob = user(&service, "bob").await;
    let members_after = async |operation| {
        let command = membership(&room, operation, None);
        service.send_path.submit(&bob, command).await.unwrap();
        service.access.members(&room, &bob.account).await
    };
    assert_eq!(members_after(RoomOperation::Join).await.unwrap().len(), 2);
    let refused = members_after(RoomOperation::Leave).await;
    assert!(matches!(refused, Err(Error::Rule(Refusal::NotAMember))));
}
