//! Pins the fields that feature level 3 has added to rows. Mentions have none: they are in a message's body.

use std::collections::BTreeSet;

use tim_core::conversation::{
    MemberStateChange, Operation, PinChange, RoomBody as _, RoomConfiguration, Standing,
};
use tim_core::device::credential::{AccessVersion, Credential, Purpose};
use tim_core::device::{Constraints, DeviceList, Identity};
use tim_core::id::{AccountId, ContentHash, MessageKey, Mid, Slot};
use tim_federation::{Body, Conversation, KeyCertificate, OWED_FOR_NS, Payer};
use tim_store::attachment::{
    self, Attachment, AttachmentState, Carrier, Obstacle, Parts, Quota, Replication,
};
use tim_store::hosting_task::{self, FileTally, FilesPass, Task, Work};
use tim_store::remote_usage::{self, RemoteRecord};
use tim_store::{StandingQuery, account, device, peer, room};

use super::*;
use crate::annotations::{annotations_of, moderation, reaction};
use crate::federation::cluster::{Cluster, NETWORK, Request, User, cluster_id, key, user};
use crate::federation::storage::{expire, usage};
use crate::member_state::{change, id, state};
use crate::replication::site::{Site, now_ns};

const OWN: u8 = 1;
const OTHER: u8 = 2;

fn users() -> (User, User) {
    (user(11, 1, &[OWN]), user(12, 1, &[OTHER]))
}

fn pair() -> Pair {
    Pair::new("ivan", "judy")
}

fn credential() -> Credential {
    Credential {
        digest: [1; 32],
        device: "phone".to_owned(),
        purpose: Purpose::Bot,
        issued_ms: 2,
        expires_ms: 3,
        version: AccessVersion {
            revocations: 4,
            name: Some([5; 32]),
        },
    }
}

fn attachment() -> Attachment {
    let carrier = Carrier {
        key: MessageKey([2; 16]),
        client_id: Some(3),
        content: ContentHash([4; 16]),
    };
    Attachment {
        owner: pair().one,
        id: MessageKey([1; 16]),
        conversation: pair().id,
        name: "a.png".to_owned(),
        media_type: "image/png".to_owned(),
        size: 100,
        expires_ms: 1,
        state: AttachmentState::Partial(Parts {
            secret: [5; 32],
            received: 6,
            ids: vec![7],
            unused: vec![8],
            assemblies: vec!["9".to_owned()],
            is_assembled: true,
        }),
        version: 0,
        evidence_of: None,
        replication: Replication {
            copy_of: Some(carrier),
            is_unverified: true,
            sha256: Some([10; 32]),
        },
    }
}

fn certificate() -> KeyCertificate {
    KeyCertificate::issue(NETWORK, &key(21), (cluster_id(OTHER), cluster_id(22)), 1).unwrap()
}

fn task() -> Task {
    let tally = FileTally {
        files: 2,
        copied: 1,
        stalled: Some((Obstacle::Corrupt, pair().id, Mid(3))),
    };
    let pass = FilesPass {
        other: cluster_id(OTHER),
        is_final: true,
        after: Some([4; 16]),
        current: tally,
        last: Some(tally),
        idle_passes: 5,
    };
    Work::Files(Box::new(pass)).of(users().0.address)
}

/// Call it before anything else is stored, because it applies retention.
pub(super) async fn fill(fresh: &Fresh) {
    fill_federated(fresh).await;
    let site = Site::open(fresh, 1).await.replicating(&[3]);
    let database = &site.database;
    let pair = pair();
    let room = Room::named("announcements");
    pair.befriend(database).await;
    let mid = site.send(pair.message(b"cleared")).await.mid();
    site.send(reaction(&pair, &pair.other, mid, b"yes")).await;
    let view = MemberStateChange {
        clear: Some(mid),
        hide: Some(mid),
        ..MemberStateChange::default()
    };
    change(&site, vec![(id(pair.id, &pair.other), view)]).await;
    let settings = RoomConfiguration {
        announcement: Some(true),
        link_epoch: Some(7),
        ..RoomConfiguration::default()
    };
    let pin = PinChange {
        mid: Mid(9),
        pinned: true,
    };
    for (target, operation, body) in [
        (&pair.one, RoomOperation::Create, room.creation()),
        (&pair.other, RoomOperation::Invite, "".into()),
        (&pair.one, RoomOperation::Configure, settings.to_body()),
        (&pair.one, RoomOperation::Pin, pin.to_body()),
    ] {
        site.send(room.submission(&pair.one, target, operation, body))
            .await;
    }
    account::create(database, EPOCH, &person("ivan")).await.unwrap();
    let issue = |list: &mut DeviceList, used: &BTreeSet<DeviceClass>| {
        let reserved = used;
        let online = used;
        let identity = Identity::explicit("phone", DeviceClass(1), None).unwrap();
        list.register(
            &identity,
            Constraints {
                used,
                reserved,
                online,
            },
            1,
        );
        list.issue(&credential())
    };
    assert_eq!(
        account::change_devices(database, EPOCH, &pair.one, &issue)
            .await
            .unwrap(),
        Some(true)
    );
    let quota = Quota {
        bytes: 100,
        files: 1,
        pending: 1,
    };
    let reserved = attachment::reserve(database, EPOCH, &attachment(), quota).await;
    reserved.unwrap().unwrap();
}

async fn fill_federated(fresh: &Fresh) {
    let empty = Fresh::new(Engine::Sqlite).await;
    let own = Cluster::open(fresh, OWN).await;
    let other = Cluster::open(&empty, OTHER).await;
    let (alice, bob) = users();
    let database = &own.site.database;
    let chat = own.befriend(&alice, &other, &bob).await;
    let request = Request::direct(&bob, alice.address);
    let mid = other.send(&request, Operation::Message, b"expired").await.mid();
    other.send(&request, Operation::Edit(mid), b"expired").await;
    other.send(&request, Operation::Message, b"kept").await;
    other.ship(&own, chat, &[&alice, &bob]).await;
    assert_eq!(expire(database, now_ns() + 2 * OWED_FOR_NS).await, 4);
    remote_usage::count_older_events(database, EPOCH, &chat.id(), &[], None)
        .await
        .unwrap();
    let records = [RemoteRecord::Participant(chat.id(), bob.address)];
    let payer = Payer::conversation(other.id, chat.id());
    remote_usage::set_charges(database, EPOCH, &records, payer, 9)
        .await
        .unwrap();
    let certify = |peer: &mut tim_store::Peer| peer.key = Some(certificate());
    peer::change(database, EPOCH, &other.id, &certify).await.unwrap();
    hosting_task::queue(database, EPOCH, &task()).await.unwrap();
}

pub(super) async fn is_as_filled(fresh: &Fresh) {
    is_federated_as_filled(fresh).await;
    let site = Site::open(fresh, 1).await.replicating(&[3]);
    let database = &site.database;
    let pair = pair();
    let room = Room::named("announcements");
    assert_eq!(
        annotations_of(database, EPOCH, pair.id, 3).await.trim(),
        "judy:yes"
    );
    let mid = site.history(site.newest(pair.id)).await[0].0;
    let view = state(&site, &id(pair.id, &pair.other)).await.unwrap();
    assert!(view.cleared.contains(mid) && view.hidden.contains(mid) && view.hidden_ns > 0);
    let (settings, _) = moderation(&site, &room, &pair.other).await;
    assert_eq!((settings.announcement, settings.link_epoch), (true, 7));
    let queries = [pair.other.clone(), AccountId::system()].map(|account| StandingQuery {
        conversation: room.conversation,
        epoch: EPOCH,
        account,
    });
    let rows = room::standings(database, &queries).await.unwrap();
    let rows = Vec::from_iter(rows.into_iter().map(|row| row.unwrap().unwrap()));
    assert_eq!(
        (rows[0].standing, rows[0].invited_at),
        (Standing::INVITED, Seq(2))
    );
    assert_eq!(Vec::from_iter(rows[1].pins.messages()), [Mid(9)]);
    let lists = device::lists(database, &[(pair.one.clone(), EPOCH)]).await;
    let list = lists.unwrap().remove(0).unwrap();
    assert_eq!(
        list.credential_of(list.class_of("phone").unwrap()),
        Some(&credential())
    );
    let found = attachment::find(database, EPOCH, &pair.one, attachment().id).await;
    let found = found.unwrap().unwrap();
    assert_eq!(Attachment { version: 0, ..found }, attachment());
}

async fn is_federated_as_filled(fresh: &Fresh) {
    let (alice, bob) = users();
    let own = Cluster::open(fresh, OWN).await;
    let chat = Conversation::Direct(alice.address, bob.address);
    let other = cluster_id(OTHER);
    let database = &own.site.database;
    let log = own.log(chat).await;
    let bodies = Vec::from_iter(log[2..].iter().map(|event| &event.transfer().body));
    assert!(matches!(
        bodies[..],
        [Body::Expired(None), Body::Expired(Some(_)), Body::Present(_)]
    ));
    let (uncounted, _) = remote_usage::uncounted_conversations(database, EPOCH, Slot(0))
        .await
        .unwrap();
    assert!(!uncounted.contains(&chat.id()));
    // An event whose payer were lost would be charged again.
    remote_usage::count_older_events(database, EPOCH, &chat.id(), &[], None)
        .await
        .unwrap();
    let bytes: u64 = log[1..].iter().map(|event| event.transfer().stored_bytes()).sum();
    assert_eq!(usage(database, Payer::account(other, bob.address)).await, bytes);
    assert_eq!(usage(database, Payer::conversation(other, chat.id())).await, 9);
    assert_eq!(
        peer::find(database, EPOCH, &other).await.unwrap().key,
        Some(certificate())
    );
    assert_eq!(
        hosting_task::find_many(database, EPOCH, &[task()]).await.unwrap(),
        [task()]
    );
}
