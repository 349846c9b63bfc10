//! Key epochs, grants and member lists: storage, replication, retention and deletion.

use bytes::Bytes;
use tim_core::border::shipping::{LogRange, Page};
use tim_core::conversation::{
    Grants, MemberList, Operation, Refusal, RoomBody, RoomOperation, SentMessages, Submission, Verdict,
};
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_store::{
    Database, Deletion, EntriesAfter, Keep, Removal, Retention, erase, grant, inbox, load, replication,
    retention,
};

use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, on_every_engine, submission};

on_every_engine!(
    direct_conversation_keeps_its_epoch_and_the_first_grant,
    key_material_and_epochs_converge_across_data_centers,
    grants_outlive_their_entries_and_travel_in_a_baseline,
    deleted_account_leaves_no_key_material,
);

const DAY_NS: i64 = 24 * 3_600 * 1_000_000_000;

pub(crate) async fn key_epoch(database: &Database, conversation: ConversationId) -> u64 {
    let states = load::open_conversations(database, &[(conversation, EPOCH)]).await;
    states.unwrap().remove(0).unwrap().key_epoch
}

/// Each box is `text`, followed by its recipient's name.
pub(crate) fn grants(sender: &str, session: &str, text: &str, recipients: &[&str]) -> Bytes {
    let boxed = |name: &&str| (account(name), Bytes::from(format!("{text} {name}")));
    let grants = Grants {
        sender: account(sender),
        session: session.to_owned(),
        header: Bytes::from(format!("{text} header")),
        boxes: recipients.iter().map(boxed).collect(),
    };
    grants.to_body()
}

/// Returns the headers and boxes that `recipient` gets for sessions, which are named `sender/session`.
pub(crate) async fn granted(
    database: &Database,
    conversation: ConversationId,
    recipient: &str,
    sessions: &[&str],
) -> Vec<String> {
    let name = |name: &&str| {
        let (sender, session) = name.split_once('/').unwrap();
        (account(sender), session.to_owned())
    };
    let sessions: Vec<(AccountId, String)> = sessions.iter().map(name).collect();
    let recipient = account(recipient);
    let found = grant::list(database, EPOCH, &conversation, &recipient, &sessions).await;
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let found = found.unwrap().into_iter();
    found
        .map(|grant| format!("{}, {}", text(&grant.header), text(&grant.data)))
        .collect()
}

/// Stores a submission under the current key epoch.
async fn send(site: &Site, mut submission: Submission) {
    submission.key_epoch = Some(key_epoch(&site.database, submission.conversation).await);
    site.send(submission).await;
}

async fn in_room(
    site: &Site,
    room: &Room,
    (by, target): (&str, &str),
    operation: RoomOperation,
    body: Bytes,
) {
    send(
        site,
        room.submission(&account(by), &account(target), operation, body),
    )
    .await;
}

async fn put_list(site: &Site, room: &Room, version: i64, text: &'static str) {
    let list = MemberList {
        version,
        list: text.into(),
    };
    in_room(
        site,
        room,
        ("alice", "alice"),
        RoomOperation::MemberList,
        list.to_body(),
    )
    .await;
}

pub(crate) async fn member_list(site: &Site, room: &Room) -> Option<Bytes> {
    let list = grant::member_list(&site.database, EPOCH, &room.conversation).await;
    list.unwrap().map(|list| list.list)
}

async fn put_grants(site: &Site, room: &Room, sender: &str, recipients: &[&str]) {
    let body = grants(sender, "one", sender, recipients);
    in_room(site, room, (sender, sender), RoomOperation::Grants, body).await;
}

/// Creates alice's encrypted room with bob and carol, a member list, and her session "one" in two requests.
pub(crate) async fn encrypted_room(site: &Site) -> Room {
    let room = Room::named("encrypted");
    in_room(
        site,
        &room,
        ("alice", "alice"),
        RoomOperation::Create,
        room.creation(),
    )
    .await;
    in_room(
        site,
        &room,
        ("alice", "alice"),
        RoomOperation::Encrypt,
        Bytes::new(),
    )
    .await;
    for member in ["bob", "carol"] {
        in_room(site, &room, ("alice", member), RoomOperation::Pull, Bytes::new()).await;
    }
    put_list(site, &room, 2, "first").await;
    put_grants(site, &room, "alice", &["alice", "bob"]).await;
    put_grants(site, &room, "alice", &["carol"]).await;
    room
}

async fn direct_conversation_keeps_its_epoch_and_the_first_grant(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    let database = &site.database;
    let of_alice = |operation, body: &[u8]| submission(&pair, &pair.one, &pair.other, operation, body);
    pair.befriend(database).await;
    site.send(of_alice(Operation::Encrypt, b"")).await;
    for (session, text) in [("one", "first"), ("one", "second"), ("two", "third")] {
        send(
            &site,
            of_alice(Operation::Grants, &grants("alice", session, text, &["bob"])),
        )
        .await;
    }
    let sessions = ["alice/two", "bob/one", "alice/one", "alice/three"];
    assert_eq!(
        granted(database, pair.id, "bob", &sessions).await,
        ["third header, third bob", "first header, first bob"]
    );
    assert!(granted(database, pair.id, "alice", &sessions).await.is_empty());
    let query = EntriesAfter {
        conversation: pair.id,
        epoch: EPOCH,
        after: Seq(2),
        limit: 10,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(database, query).await.unwrap();
    assert_eq!(
        Vec::from_iter(entries.iter().map(|entry| entry.body.len())),
        [0; 4]
    );

    let mut stale = pair.message(b"stale");
    stale.key_epoch = Some(key_epoch(database, pair.id).await);
    site.send(of_alice(Operation::Rekey, b"")).await;
    assert_eq!(
        site.submit(vec![stale, pair.message(b"plain")]).await,
        [Refusal::StaleKeyEpoch, Refusal::EncryptionRequired].map(Verdict::Refuse)
    );
    send(&site, pair.message(b"current")).await;
    let summaries = inbox::summaries(database, &pair.one, &[(inbox::key(database, pair.id), EPOCH)]).await;
    assert!(summaries.unwrap().remove(0).unwrap().unwrap().is_encrypted);
}

async fn key_material_and_epochs_converge_across_data_centers(engine: Engine) {
    let databases = [Fresh::new(engine).await, Fresh::new(engine).await];
    let east = Site::open(&databases[0], 1).await.replicating(&[2]);
    let west = Site::open(&databases[1], 2).await.replicating(&[1]);
    let room = encrypted_room(&east).await;
    east.ship(&west).await;
    put_list(&west, &room, 3, "earlier").await;
    put_list(&east, &room, 3, "later").await;
    put_list(&east, &room, 1, "lower").await;
    in_room(&west, &room, ("alice", "bob"), RoomOperation::Kick, Bytes::new()).await;
    let epoch = async |site: &Site| key_epoch(&site.database, room.conversation).await;
    let apart = [epoch(&east).await, epoch(&west).await];
    east.ship(&west).await;
    west.ship(&east).await;
    assert_eq!(epoch(&east).await, epoch(&west).await);
    assert!(!apart.contains(&epoch(&east).await));
    for site in [&east, &west] {
        assert_eq!(member_list(site, &room).await.unwrap(), "later");
        assert_eq!(
            granted(&site.database, room.conversation, "carol", &["alice/one"]).await,
            ["alice header, alice carol"]
        );
    }

    // The boxes count towards the size of a read, although their entries are small.
    let large = "x".repeat(1_000);
    for session in ["two", "three"] {
        let body = grants("alice", session, &large, &["alice", "carol"]);
        in_room(&east, &room, ("alice", "alice"), RoomOperation::Grants, body).await;
    }
    let (first, last) = east.owed_entries(2).await[0];
    let range = LogRange {
        conversation: room.conversation,
        from: Seq(first),
        to: Seq(last),
    };
    let pages = replication::read_logs(&east.database, &[(range, EPOCH)], 2_000)
        .await
        .unwrap();
    assert!(matches!(&pages[0], Page::Events(events) if events.len() == 1));
}

async fn grants_outlive_their_entries_and_travel_in_a_baseline(engine: Engine) {
    let databases = [Fresh::new(engine).await, Fresh::new(engine).await];
    let east = Site::open(&databases[0], 1).await.replicating(&[]);
    let west = Site::open(&databases[1], 2).await.replicating(&[]);
    let room = encrypted_room(&east).await;
    put_grants(&east, &room, "bob", &["carol"]).await;
    put_grants(&east, &room, "carol", &["carol"]).await;
    in_room(
        &east,
        &room,
        ("bob", "bob"),
        RoomOperation::Message,
        "text".into(),
    )
    .await;
    // The second scan sees what the first has left.
    let trim = async |keep: Keep, days: i64| {
        let retention = Retention {
            room: keep,
            ..Retention::default()
        };
        for _ in 0..2 {
            let walked = retention::trim_page(&east.database, &retention, None, now_ns() + days * DAY_NS);
            walked.await.unwrap();
        }
    };
    let sessions = ["alice/one", "bob/one", "carol/one"];
    let count = async |site: &Site| {
        granted(&site.database, room.conversation, "carol", &sessions)
            .await
            .len()
    };
    let newest = Keep {
        entries_max: Some(1),
        ..Keep::default()
    };
    trim(newest, 100).await;
    assert_eq!(count(&east).await, 3, "the retained message may need them");

    let mut after = None;
    loop {
        let page = replication::baseline(&east.database, EPOCH, &room.conversation, after.as_ref())
            .await
            .unwrap();
        assert!(west.receive(page.parts).await);
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    assert_ne!(key_epoch(&west.database, room.conversation).await, 0);
    assert_eq!(
        (count(&west).await, member_list(&west, &room).await),
        (3, Some("first".into()))
    );

    let recent = Keep {
        age_ns: Some(DAY_NS),
        ..Keep::default()
    };
    trim(recent, 7).await;
    assert_eq!(count(&east).await, 3, "their sessions may still be in use");
    trim(recent, 9).await;
    assert_eq!(databases[0].sql("SELECT COUNT(*) FROM tim_grant").await, "1");
    assert_eq!(member_list(&east, &room).await.unwrap(), "first");
}

async fn deleted_account_leaves_no_key_material(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let database = &site.database;
    let room = encrypted_room(&site).await;
    for sender in ["bob", "carol"] {
        put_grants(&site, &room, sender, &["alice", "bob", "carol"]).await;
    }
    let delete = async |name: &str, sent| {
        let deletion = Deletion {
            account: account(name),
            begun_ms: 1,
            sent,
            foreign: false,
            is_lost: false,
        };
        let before = key_epoch(database, room.conversation).await;
        let detached = erase::detach_from_room(database, EPOCH, &room.id, &deletion.account, now_ns(), false);
        detached.await.unwrap();
        assert!(![0, before].contains(&key_epoch(database, room.conversation).await));
        while grant::remove(database, EPOCH, &room.conversation, &deletion)
            .await
            .unwrap()
            == Removal::Some
        {}
    };
    let sessions = ["alice/one", "bob/one", "carol/one"];
    delete("bob", SentMessages::Kept).await;
    delete("carol", SentMessages::Erased).await;
    assert_eq!(
        granted(database, room.conversation, "alice", &sessions).await,
        ["alice header, alice alice", "bob header, bob alice"]
    );
    // Two headers, alice's two boxes and the member list.
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_grant").await, "5");
    delete("alice", SentMessages::Kept).await;
    assert_eq!(fresh.sql("SELECT COUNT(*) FROM tim_grant").await, "0");
}
