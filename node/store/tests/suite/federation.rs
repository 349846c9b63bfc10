//! Signing and admission in the group commit. The simulator tests the admission rules themselves.

pub(crate) mod cluster;
pub(crate) mod storage;

use bytes::Bytes;
use tim_core::conversation::{
    EntryKind, Grants, Operation, Refusal, RoomBody, RoomCreation, RoomOperation, RoomProfile, Submission,
    Verdict,
};
use tim_core::id::{Mid, Seq};
use tim_federation::{
    Body, Conversation, Event, Header, MAX_EVENT_BYTES, MAX_HEADS, MAX_UNSOLICITED_EVENTS, Restate, RoomName,
    Transfer, restatement,
};
use tim_store::owed::{self, OwedKind, OwedOrder, OwedPeer, OwedQuery};
use tim_store::{Keep, Removal, Retention, erase, history, hosting_task, replication, retention};

use crate::replication::site::{Site, now_ns};
use crate::support::{EPOCH, Engine, Fresh, Pair, next_key, on_every_engine};
use cluster::{Cluster, NETWORK, Request, User, cluster_id, key, user, verify};

on_every_engine!(
    erased_message_is_relayed_as_a_proof_and_nothing_else_expires,
    room_converges_and_its_copy_can_be_removed,
    revoking_a_void_message_erases_its_twin_in_any_order,
);

const ALPHA: u8 = 1;
const BETA: u8 = 2;
const GAMMA: u8 = 3;
/// A cluster that hosts neither user.
const OUTSIDER: u8 = 4;

/// Alpha runs on the engine under test, and the others on SQLite. Bind the whole second array: a pattern that
/// skips an element deletes its files at once.
async fn clusters(engine: Engine) -> ([Cluster; 3], [Fresh; 3]) {
    let fresh = [
        Fresh::new(engine).await,
        Fresh::new(Engine::Sqlite).await,
        Fresh::new(Engine::Sqlite).await,
    ];
    let clusters = [
        Cluster::open(&fresh[0], ALPHA).await,
        Cluster::open(&fresh[1], BETA).await,
        Cluster::open(&fresh[2], GAMMA).await,
    ];
    (clusters, fresh)
}

fn users() -> (User, User) {
    (user(11, 1, &[ALPHA]), user(12, 1, &[BETA, GAMMA]))
}

fn bodies(log: &[Event]) -> Vec<Option<&[u8]>> {
    let content = log
        .iter()
        .filter(|event| event.header().operation.needs_key_epoch());
    let body = content.map(|event| match &event.transfer().body {
        Body::Present(body) => Some(&body[..]),
        Body::Erased(_) | Body::Expired(_) => None,
    });
    body.collect()
}

/// Signs a header as beta.
fn forged(header: Header, body: &[u8]) -> Event {
    signed_by(BETA, header, body)
}

fn signed_by(cluster: u8, mut header: Header, body: &[u8]) -> Event {
    header.body_hash = Header::hash_body(body);
    let transfer = Transfer {
        header: header.sign(NETWORK, &key(cluster)),
        body: Body::Present(Bytes::copy_from_slice(body)),
    };
    verify(&transfer.encode())
}

fn kind(verdict: &Verdict) -> Result<EntryKind, Refusal> {
    match verdict {
        Verdict::Store { entry, .. } => Ok(entry.kind),
        Verdict::Known(entry) => panic!("{entry:?}"),
        Verdict::Refuse(refusal) => Err(*refusal),
    }
}

async fn erased_message_is_relayed_as_a_proof_and_nothing_else_expires(engine: Engine) {
    let ([alpha, beta, gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    let from_alice = Request::direct(&alice, bob.address);
    let from_bob = Request::direct(&bob, alice.address);
    let large = "large ".repeat(20_000);
    alpha
        .send(&from_alice, Operation::Message, large.as_bytes())
        .await;
    let mid = alpha
        .send(&from_alice, Operation::Message, b"mistake")
        .await
        .mid();
    alpha.send(&from_alice, Operation::Edit(mid), b"edit").await;
    alpha.ship(&beta, chat, &both).await;
    // The reaction reaches alpha after its message was erased.
    beta.send(&from_bob, Operation::React(mid), b"reaction").await;
    alpha.send(&from_alice, Operation::Revoke(mid), b"").await;
    beta.ship(&alpha, chat, &both).await;
    alpha.ship(&beta, chat, &both).await;
    alpha.ship(&gamma, chat, &both).await;

    let direct = Keep {
        entries_max: Some(1),
        ..Keep::default()
    };
    let retention = Retention {
        direct,
        ..Retention::default()
    };
    let database = &alpha.site.database;
    assert_eq!(
        retention::trim_page(database, &retention, None, now_ns())
            .await
            .unwrap()
            .removed,
        0
    );
    for cluster in [&alpha, &beta, &gamma] {
        assert!(cluster.site.texts(chat.id()).await == [large.as_str()]);
        assert!(bodies(&cluster.log(chat).await) == [Some(large.as_bytes()), None, None, None]);
    }
    let query = OwedQuery {
        peer: OwedPeer::Router,
        kind: OwedKind::Conversation,
        order: OwedOrder::Oldest(None),
        limit: 10,
    };
    let owed = owed::list(database, query).await.unwrap();
    let ends: Vec<_> = owed.iter().map(|row| (row.first, row.last)).collect();
    assert_eq!(ends, [(Seq(1), Seq(7))]);
    let log = replication::signed_logs(database, &[(chat.id(), EPOCH)])
        .await
        .unwrap()
        .remove(0);
    let log = log.unwrap().unwrap();
    assert_eq!((log.name.id(), log.head, log.heads.len()), (chat.id(), Seq(7), 2));
}

async fn room_converges_and_its_copy_can_be_removed(engine: Engine) {
    let ([alpha, beta, _], fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let name = RoomName {
        founder: alice.address,
        suffix: [1; 5],
    };
    let chat = Conversation::Room(name);
    let both = [&alice, &bob];
    let request = |sender, peer: &User| Request {
        chat,
        ..Request::direct(sender, peer.address)
    };
    let by_alice = request(&alice, &alice);
    let about_bob = request(&alice, &bob);
    let by_bob = request(&bob, &bob);
    let creation = RoomCreation {
        id: name.id(),
        private: true,
        profile: RoomProfile::default(),
    };
    let [create, pull, kick, message, cancel] = [
        RoomOperation::Create,
        RoomOperation::Pull,
        RoomOperation::Kick,
        RoomOperation::Message,
        RoomOperation::Cancel,
    ]
    .map(Operation::Room);
    alpha.send(&by_alice, create, &creation.to_body()).await;
    let unsupported = alpha.submit(&by_alice, cancel, b"").await;
    assert_eq!(kind(&unsupported), Err(Refusal::NotFederated));
    let pulled = alpha.send(&about_bob, pull, b"notice").await;
    assert_eq!(
        (pulled.kind, &pulled.body[..]),
        (EntryKind::RoomPulled, &b"notice"[..])
    );
    assert_eq!(pulled.audience, [bob.address.account()]);
    alpha.ship(&beta, chat, &both).await;
    beta.send(&by_bob, message, b"as a member").await;
    beta.ship(&alpha, chat, &both).await;
    alpha.site.claim(chat.id()).await;
    alpha.send(&about_bob, kick, b"").await;
    beta.send(&by_bob, message, b"concurrent").await;
    beta.ship(&alpha, chat, &both).await;
    alpha.ship(&beta, chat, &both).await;
    assert_eq!(alpha.site.texts(chat.id()).await, ["as a member"]);
    assert_eq!(bodies(&alpha.log(chat).await).len(), 2, "a void event is relayed");
    assert_eq!(alpha.key_epoch(chat).await, beta.key_epoch(chat).await);
    assert_eq!(
        kind(&beta.submit(&by_bob, message, b"late").await),
        Err(Refusal::NotAMember)
    );

    let database = &alpha.site.database;
    let log = replication::signed_logs(database, &[(chat.id(), EPOCH)])
        .await
        .unwrap()
        .remove(0);
    assert!(matches!(log.unwrap().unwrap().name, Conversation::Room(found) if found == name));
    while erase::remove_conversation(database, EPOCH, &chat.id())
        .await
        .unwrap()
        != Removal::Done
    {}
    let tables =
        "conversation message event signed_event logged_record replica room room_member key_epoch owed";
    for table in tables.split(' ') {
        assert_eq!(
            fresh[0].sql(&format!("SELECT COUNT(*) FROM tim_{table}")).await,
            "0",
            "{table}"
        );
    }
    beta.ship(&alpha, chat, &both).await;
}

#[tokio::test]
async fn retries_and_twins_are_stored_once() {
    let ([alpha, beta, gamma], _fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    beta.ship(&gamma, chat, &both).await;
    let mut request = Request::direct(&bob, alice.address);
    let submission = request.submission(Operation::Message, b"once", 1);
    let verdicts = beta
        .site
        .submit(vec![submission.clone(), submission.clone()])
        .await;
    let retried = beta.site.submit(vec![submission.clone()]).await;
    assert!(matches!(&verdicts[0], Verdict::Store { entry, .. } if entry.key == submission.key));
    assert!(
        matches!((&verdicts[1], &retried[0]), (Verdict::Known(one), Verdict::Known(other)) if one == other)
    );

    request.client_id = Some(7);
    let first = beta.send(&request, Operation::Message, b"twin").await.mid();
    let second = gamma.send(&request, Operation::Message, b"twin").await.mid();
    assert!(matches!(
        beta.submit(&request, Operation::Message, b"twin").await,
        Verdict::Known(_)
    ));
    gamma.ship(&alpha, chat, &both).await;
    beta.ship(&alpha, chat, &both).await;
    gamma.ship(&beta, chat, &both).await;
    for cluster in [&alpha, &beta] {
        let history = cluster.site.history(cluster.site.newest(chat.id())).await;
        assert_eq!((history.len(), &history[0]), (2, &(first, "twin".to_owned())));
    }
    beta.send(&request, Operation::Revoke(second), b"").await;
    assert_eq!(bodies(&beta.log(chat).await), [Some(&b"once"[..]), None, None]);
}

async fn revoking_a_void_message_erases_its_twin_in_any_order(engine: Engine) {
    let ([alpha, beta, gamma], _fresh) = clusters(engine).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    beta.ship(&gamma, chat, &both).await;
    let twin = 0;
    let void = 1;
    let revocation = 2;
    let orders = [
        [twin, void, revocation],
        [void, twin, revocation],
        [void, revocation, twin],
    ];
    // Each order is cut into commits in every way.
    let cases = orders
        .iter()
        .flat_map(|order| (0..4).map(move |cuts| (order, cuts)));
    for (client_id, (order, cuts)) in (1..).zip(cases) {
        let request = Request {
            client_id: Some(client_id),
            ..Request::direct(&bob, alice.address)
        };
        gamma.send(&request, Operation::Message, b"twin").await;
        let accepted = gamma.log(chat).await.pop().unwrap();
        let copy = Header {
            origin: cluster_id(OUTSIDER),
            mid: Mid(accepted.id().mid.0 & !0xff | u64::from(cluster_id(OUTSIDER).number().0)),
            ..accepted.header().clone()
        };
        let copy = signed_by(OUTSIDER, copy, b"twin");
        let eraser = Header {
            origin: beta.id,
            mid: Mid((copy.id().mid.0 + 0x100) & !0xff | u64::from(beta.id.number().0)),
            deps: vec![copy.id()],
            operation: Operation::Revoke(copy.id().mid),
            kind: EntryKind::Revoke,
            target: Some(copy.id()),
            client_id: None,
            ..copy.header().clone()
        };
        let events = [accepted, copy, forged(eraser, b"")];
        let mut commit = Vec::new();
        for (place, event) in order.iter().enumerate() {
            commit.push(events[*event].clone());
            if place == 2 || cuts >> place & 1 == 1 {
                let verdicts = alpha.receive(beta.id, &std::mem::take(&mut commit), &both).await;
                assert!(verdicts.iter().all(|one| kind(one).is_ok()), "{verdicts:?}");
            }
        }
        let texts = alpha.site.texts(chat.id()).await;
        assert!(texts.is_empty(), "{order:?} {cuts}: {texts:?}");
    }
    assert_eq!(bodies(&alpha.log(chat).await), [None; 24]);
}

#[tokio::test]
async fn local_submission_is_refused_unless_it_can_cross_clusters() {
    let ([alpha, beta, _], _fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let request = Request::direct(&alice, bob.address);
    let message = |body: &[u8], epoch| request.submission(Operation::Message, body, epoch);
    let unsigned = Submission {
        federated: None,
        attempt: 2,
        ..message(b"text", 1)
    };
    let not_hosted = Request::direct(&bob, alice.address).submission(Operation::Message, b"text", 1);
    for (submission, refusal) in [
        (unsigned, Refusal::NotFederated),
        (not_hosted, Refusal::NotHost),
        (message(b"text", 2), Refusal::StaleKeyEpoch),
        (message(&vec![0; MAX_EVENT_BYTES], 1), Refusal::EventTooLarge),
    ] {
        assert_eq!(
            alpha.site.submit(vec![submission]).await,
            [Verdict::Refuse(refusal)]
        );
    }
    alpha.site.send(message(b"text", 1)).await;
    assert_eq!(alpha.log(chat).await.len(), 3);
}

#[tokio::test]
async fn lying_host_cannot_grant_for_others_or_shadow_a_message() {
    let ([alpha, beta, _], fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let both = [&alice, &bob];
    let request = Request::direct(&alice, bob.address);
    let mid = alpha.send(&request, Operation::Message, b"by alice").await.mid();
    let honest = alpha.log(chat).await[2].header().clone();
    let as_bob = Header {
        origin: beta.id,
        sender: bob.address,
        scope: chat.scope(bob.address),
        ..honest.clone()
    };
    let grants = Grants {
        sender: alice.address.account(),
        session: "session".to_owned(),
        header: "header".into(),
        boxes: vec![(bob.address.account(), "box".into())],
    };
    let as_alice = Header {
        origin: beta.id,
        operation: Operation::Grants,
        kind: EntryKind::Unannounced,
        ..honest
    };
    let lies = [
        forged(as_bob.clone(), b"same mid"),
        forged(as_alice, &grants.to_body()),
    ];
    let verdicts = alpha.receive(beta.id, &lies, &both).await;
    let kinds: Vec<_> = verdicts.iter().map(kind).collect();
    assert_eq!(kinds, [Ok(EntryKind::Message), Ok(EntryKind::Tombstone)]);
    assert_eq!(fresh[0].sql("SELECT COUNT(*) FROM tim_grant").await, "0");
    let found = history::entry_by_mid(&alpha.site.database, EPOCH, &chat.id(), mid).await;
    assert_eq!(found.unwrap().unwrap().body, "by alice");
    alpha.send(&request, Operation::Burn(mid), b"").await;
    assert_eq!(alpha.site.texts(chat.id()).await, ["by alice"]);
    alpha.send(&request, Operation::Revoke(mid), b"").await;
    assert!(alpha.site.texts(chat.id()).await.is_empty());

    let concurrent = (1..=MAX_HEADS as u64).map(|tick| Header {
        mid: Mid(mid.0 + (tick << 8)),
        ..as_bob.clone()
    });
    let concurrent: Vec<_> = concurrent.map(|header| forged(header, b"head")).collect();
    let verdicts = alpha.receive(beta.id, &concurrent, &both).await;
    let deferred = verdicts
        .iter()
        .position(|verdict| kind(verdict) == Err(Refusal::Deferred));
    assert_eq!(deferred, Some(MAX_HEADS - 1));
}

#[tokio::test]
async fn non_friend_can_store_only_a_bounded_amount_until_the_user_acts() {
    let ([alpha, beta, _], _fresh) = clusters(Engine::Sqlite).await;
    let (alice, bob) = users();
    let request = Request::direct(&bob, alice.address);
    let both = [&alice, &bob];
    beta.send(&request, Operation::AddFriend, b"").await;
    beta.ship(&alpha, request.chat, &both).await;
    // Sends a chain of messages after alpha's log, and returns how many are stored.
    let flood = async |count: usize, body: &[u8]| {
        let log = alpha.log(request.chat).await;
        let first = log[0].header();
        let mut last = log[log.len() - 1].id();
        let mut events = Vec::new();
        for _ in 0..count {
            let header = Header {
                mid: Mid(last.mid.0 + 256),
                deps: vec![last],
                operation: Operation::Message,
                kind: EntryKind::Message,
                writes: Vec::new(),
                ..first.clone()
            };
            let event = forged(header, body);
            last = event.id();
            events.push(event);
        }
        let verdicts = alpha.receive(beta.id, &events, &both).await;
        let mut kinds = verdicts.iter().map(kind);
        kinds.position(|kind| kind == Err(Refusal::Deferred))
    };
    let events_max = MAX_UNSOLICITED_EVENTS as usize;
    assert_eq!(flood(events_max, b"void").await, Some(events_max - 1));
    let provoked = restatement(next_key(), &alice, request.chat, Restate::Own);
    alpha.site.send(provoked).await;
    assert_eq!(flood(1, b"void").await, Some(0));
    let answer = Request::direct(&alice, bob.address);
    alpha.send(&answer, Operation::BlockAccount, b"").await;
    assert_eq!(flood(5, &vec![0; 900 << 10]).await, Some(4));
}

#[tokio::test]
async fn logged_record_ends_a_former_hosts_authority() {
    let ([alpha, beta, gamma], _fresh) = clusters(Engine::Sqlite).await;
    let alice = user(11, 1, &[ALPHA]);
    let bob = user(12, 1, &[BETA]);
    let moved = user(12, 2, &[GAMMA]);
    let chat = alpha.befriend(&alice, &beta, &bob).await;
    let restate = async |what| {
        let submission = restatement(next_key(), &moved, chat, what);
        kind(&gamma.site.submit(vec![submission]).await[0])
    };
    assert_eq!(restate(Restate::Own).await, Err(Refusal::AlreadyReplicated));
    alpha.ship(&gamma, chat, &[&alice, &moved]).await;
    assert_eq!(restate(Restate::Record).await, Ok(EntryKind::Unannounced));
    assert_eq!(restate(Restate::Record).await, Err(Refusal::AlreadyReplicated));
    assert!(
        hosting_task::next(&alpha.site.database, 10)
            .await
            .unwrap()
            .is_empty()
    );
    gamma.ship(&alpha, chat, &[&alice, &moved]).await;
    assert_eq!(
        hosting_task::next(&alpha.site.database, 10).await.unwrap().len(),
        1
    );

    // The former host has not received the new host record.
    let at_former_host = Request::direct(&bob, alice.address);
    beta.send(&at_former_host, Operation::BlockAccount, b"").await;
    beta.ship(&alpha, chat, &[&alice, &bob]).await;
    assert_eq!(restate(Restate::Own).await, Ok(EntryKind::Unannounced));
    gamma.ship(&alpha, chat, &[&alice, &moved]).await;
    let request = Request::direct(&alice, bob.address);
    alpha.send(&request, Operation::Message, b"still friends").await;
    alpha.ship(&beta, chat, &[&alice, &bob]).await;
    let refused = beta.submit(&at_former_host, Operation::Rekey, b"").await;
    assert_eq!(kind(&refused), Err(Refusal::NotHost));
}

#[tokio::test]
async fn federation_adds_no_statement_to_messages_of_local_accounts() {
    let fresh = [Fresh::new(Engine::Sqlite).await, Fresh::new(Engine::Sqlite).await];
    let plain = Site::open(&fresh[0], 1).await;
    let federated = Cluster::open(&fresh[1], ALPHA).await;
    let mut counts = Vec::new();
    for database in [&plain.database, &federated.site.database] {
        let pair = Pair::new("alice", "bob");
        pair.befriend(database).await;
        let before = database.statements_sent();
        pair.send(database, 2).await.unwrap();
        counts.push(database.statements_sent() - before);
    }
    assert_eq!(counts[0], counts[1]);
    assert_eq!(fresh[1].sql("SELECT COUNT(*) FROM tim_event").await, "0");
}
