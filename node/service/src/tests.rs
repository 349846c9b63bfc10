//! The service's rules, tested in process on a real database.

mod harness;
mod messenger;

use crate::outbox::{self, Consumer, Delivery, Limits, Waiting};
use crate::{Body, Command, Error, Outcome, Prepared, Principal, Service, Transient};
use futures::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_config::NodeConfig;
use tim_core::conversation::{Operation, Refusal, RoomOperation};
use tim_core::id::{AccountId, DatabaseName, DeviceClass, Mid, RoomId};
use tim_core::webhook::{Failure, Kind};
use tim_node_runtime::session::{Receiver, Sender};
use tim_store::{Account, Event, Recipient};
use tim_wire::{Tid, TimMessage};
use tokio::sync::mpsc;

async fn user(service: &Service, name: &str) -> Principal {
    let id = AccountId::new(name).unwrap();
    let account = Account {
        id: id.clone(),
        password_hash: String::new(),
        created_ns: 0,
        profile: Vec::new(),
        revoked_ms: 0,
    };
    service.runtime.databases.create_account(&account).await.unwrap();
    Principal::user(id, &Sender::new(Tid::of(name)), DeviceClass(0))
}

fn body(within: Option<&RoomId>) -> Body {
    let room_tid = within.map(|room| Tid::of(room.as_str()));
    Body(Box::new(TimMessage {
        room_tid,
        ..TimMessage::direct("", 1)
    }))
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
    let relayed = service.submit(from, relay).await;
    let stored = service.submit(from, direct(to, within, Operation::Message)).await;
    assert_eq!(relayed.err(), stored.clone().err());
    match stored? {
        Outcome::Stored { mid, .. } => Ok(mid),
        Outcome::Relayed => panic!("not stored"),
    }
}

async fn roster(service: &Service, from: &Principal, peer: &Principal, operation: Operation) {
    let command = Command::Roster {
        peer: peer.account.clone(),
        operation,
        text: String::new(),
    };
    service.submit(from, command).await.unwrap();
}

async fn create_room(service: &Service, founder: &Principal) -> RoomId {
    let command = Command::CreateRoom {
        topic: "topic".to_owned(),
        private: false,
    };
    let Ok(Outcome::Stored { room: Some(room), .. }) = service.submit(founder, command).await else {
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

#[tokio::test]
async fn users_need_friendship_and_their_messages_need_no_lookup() {
    let (service, _directory) = harness::start(NodeConfig::default()).await;
    let (alice, bob) = (user(&service, "alice").await, user(&service, "bob").await);
    roster(&service, &alice, &bob, Operation::AddFriend).await;
    assert_eq!(
        send(&service, &alice, &bob, None).await,
        Err(Refusal::NotFriends.into())
    );
    roster(&service, &bob, &alice, Operation::AddFriend).await;
    send(&service, &alice, &bob, None).await.unwrap();
    let prepared = service
        .prepare(&alice, direct(&bob, None, Operation::Message))
        .now_or_never();
    assert!(matches!(prepared, Some(Ok(Prepared::Store(draft))) if !draft.submission.vouched));
}

#[tokio::test]
async fn administrators_and_policies_replace_friendship_but_not_a_block() {
    for has_policy in [false, true] {
        let mut config = NodeConfig::default();
        config.accounts.strangers_may_write = has_policy;
        let (service, _directory) = harness::start(config).await;
        let (alice, bob) = (user(&service, "alice").await, user(&service, "bob").await);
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

#[tokio::test]
async fn a_shared_room_authorises_a_message_and_its_burn_after_leaving() {
    let (service, _directory) = harness::start(NodeConfig::default()).await;
    let (alice, bob) = (user(&service, "alice").await, user(&service, "bob").await);
    let room = create_room(&service, &alice).await;
    assert_eq!(
        send(&service, &alice, &bob, Some(&room)).await,
        Err(Refusal::NotAMember.into())
    );
    service
        .submit(&bob, membership(&room, RoomOperation::Join, None))
        .await
        .unwrap();
    let seq = send(&service, &alice, &bob, Some(&room)).await.unwrap();
    service
        .submit(&bob, membership(&room, RoomOperation::Leave, None))
        .await
        .unwrap();
    service
        .submit(&bob, direct(&alice, None, Operation::Burn(seq)))
        .await
        .unwrap();
}

#[tokio::test]
async fn only_the_system_sends_system_messages() {
    let (service, _directory) = harness::start(NodeConfig::default()).await;
    let alice = user(&service, "alice").await;
    let notify = || Command::Notify {
        to: alice.account.clone(),
        body: body(None),
    };
    assert_eq!(
        service.submit(&alice, notify()).await,
        Err(Refusal::NotAllowed.into())
    );
    service.submit(&Principal::system(), notify()).await.unwrap();
}

/// Fails once, then accepts. It reports the first ID of each batch.
struct Flaky(AtomicBool, mpsc::UnboundedSender<[u8; 16]>);

#[async_trait::async_trait]
impl Consumer for Flaky {
    fn recipient(&self) -> Recipient {
        Recipient::Webhook
    }

    fn limits(&self) -> Limits {
        Limits {
            batch_max: 1,
            waiting_max: 0,
        }
    }

    async fn deliver(&self, accepted: Vec<Event>, _: Kind) -> Result<Delivery, String> {
        self.1.send(accepted[0].id).unwrap();
        Ok(match self.0.swap(true, Ordering::Relaxed) {
            true => Delivery {
                accepted,
                result: Ok(1),
            },
            false => Delivery {
                accepted: Vec::new(),
                result: Err((Failure::Unavailable, "down".to_owned())),
            },
        })
    }

    fn report(&self, _: &DatabaseName, _: Waiting) {}

    fn dropped(&self, _: &DatabaseName, _: u64) {}
}

#[tokio::test]
async fn the_outbox_retries_an_event_until_its_consumer_accepts_it() {
    let (service, _directory) = harness::start(NodeConfig::default()).await;
    let (alice, bob) = (user(&service, "alice").await, user(&service, "bob").await);
    for _ in 0..2 {
        send(
            &service,
            &Principal::administered(alice.account.clone(), None),
            &bob,
            None,
        )
        .await
        .unwrap();
    }
    let (sender, mut ids) = mpsc::unbounded_channel();
    tokio::spawn(outbox::run(
        Arc::clone(&service.runtime),
        vec![Arc::new(Flaky(false.into(), sender))],
    ));
    let (failed, retried, next) = (ids.recv().await, ids.recv().await, ids.recv().await);
    assert_eq!(failed, retried);
    assert_ne!(retried, next);
}
