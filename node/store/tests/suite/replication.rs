//! Databases of different data centres that exchange events converge.

mod owed;
mod removal;
mod routing;
pub(crate) mod site;
mod withdrawn;

use bytes::Bytes;
use tim_core::border::shipping::{LogRange, Page};
use tim_core::border::sweep::{Kind, unmatched};
use tim_core::conversation::{
    ConversationOutcome, EntryKind, FenceRefusal, Operation, RoomOperation, Standing, Submission,
};
use tim_core::id::{DeviceClass, Mid, Seq, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_store::ids::CursorId;
use tim_store::owed::{OwedKind, Subject};
use tim_store::replication::{self, Topology, digest};
use tim_store::{EventBody, HistoryQuery, Recipient, StandingQuery, append, history, outbox, room};

use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, next_key, on_every_engine, state_of, submission};
use site::{Site, now_ns};

on_every_engine!(
    histories_converge_behind_older_entries,
    twin_is_listed_once_and_either_mid_revokes_it,
    concurrent_room_changes_converge,
    cursor_passes_only_confirmed_entries,
    cursor_digests_differ_until_the_cursors_are_shipped,
    replicated_conversation_is_never_written_without_events,
    log_reads_are_limited_and_isolate_damage,
    events_after_a_damaged_one_are_replicated,
    register_repair_enables_encryption,
);

/// Two data centres in which alice and bob were friends before replication began, at entries 1 and 2.
struct Two {
    east: Site,
    west: Site,
    pair: Pair,
    databases: [Fresh; 2],
}

impl Two {
    /// `older` are messages from before replication. `further_peers` have no database.
    async fn new(engine: Engine, older: &[&str], further_peers: &[u8]) -> Self {
        let databases = [Fresh::new(engine).await, Fresh::new(engine).await];
        let pair = Pair::new("alice", "bob");
        let older: Vec<Submission> = older.iter().map(|text| pair.message(text.as_bytes())).collect();
        let open = async |fresh, own, peer| {
            let site = Site::open(fresh, own).await;
            pair.befriend(&site.database).await;
            for (version, message) in (2..).zip(&older) {
                crate::support::append_one(&site.database, pair.batch(version, vec![message.clone()])).await;
            }
            site.replicating(&[&[peer], further_peers].concat())
        };
        let east = open(&databases[0], 1, 2).await;
        let west = open(&databases[1], 2, 1).await;
        Self {
            east,
            west,
            pair,
            databases,
        }
    }

    async fn exchange(&self) {
        self.east.ship(&self.west).await;
        self.west.ship(&self.east).await;
    }

    async fn assert_history(&self, texts: &[&str]) {
        let query = self.east.newest(self.pair.id);
        assert_eq!(self.east.texts(self.pair.id).await, texts);
        assert_eq!(self.east.history(query).await, self.west.history(query).await);
    }

    fn revoke(&self, mid: Mid) -> Submission {
        submission(
            &self.pair,
            &self.pair.one,
            &self.pair.other,
            Operation::Revoke(mid),
            b"",
        )
    }

    fn bobs_cursor(&self, class: i8) -> CursorId {
        CursorId {
            conversation: self.pair.id,
            account: self.pair.other.clone(),
            class: DeviceClass(class),
        }
    }
}

fn in_room(room: &Room, sender: &str, target: &str, operation: RoomOperation) -> Submission {
    let body = match operation {
        RoomOperation::Create => room.creation(),
        _ => Bytes::from(format!("from {sender}")),
    };
    room.submission(&account(sender), &account(target), operation, body)
}

async fn members(site: &Site, room: &Room) -> Vec<String> {
    let members = room::accounts(&site.database, &room.conversation, EPOCH, &[Standing::MEMBER]);
    let mut names: Vec<String> = members.await.unwrap().into_iter().map(String::from).collect();
    names.sort();
    names
}

async fn histories_converge_behind_older_entries(engine: Engine) {
    let two = Two::new(engine, &["old", "revoked"], &[]).await;
    let Two { east, west, pair, .. } = &two;
    let long = "x".repeat(20_000);
    let mut sent = Vec::new();
    for (site, text) in [(east, "one"), (west, "two"), (east, &long), (west, "four")] {
        sent.push(site.send(pair.message(text.as_bytes())).await);
    }
    let brief = west.send(pair.message(b"brief")).await;
    let unerased = west.log(pair.id, 1).await;
    let revoke = west.send(two.revoke(brief.mid())).await;
    // A message and its revocation in one batch.
    assert!(
        east.receive(unerased.into_iter().chain(west.log(pair.id, revoke.seq.0).await))
            .await
    );
    east.send(two.revoke(Mid(4))).await;
    two.exchange().await;
    two.assert_history(&["four", &long, "two", "one", "old"]).await;

    let all = east.newest(pair.id);
    let page = async |query| -> Vec<Mid> {
        east.history(query)
            .await
            .into_iter()
            .map(|(mid, _)| mid)
            .collect()
    };
    let from_two = [sent[1].mid(), sent[0].mid(), Mid(3)];
    let up_to = Some(sent[1].mid());
    let moment_ns = sent[1].timestamp_ns;
    assert_eq!(page(HistoryQuery { up_to, ..all }).await, from_two);
    assert_eq!(
        page(HistoryQuery {
            up_to,
            limit: 2,
            ..all
        })
        .await,
        from_two[..2]
    );
    assert_eq!(
        page(HistoryQuery {
            up_to: Some(Mid(9)),
            ..all
        })
        .await,
        [Mid(3)]
    );
    assert_eq!(
        page(HistoryQuery {
            not_after_ns: Some(moment_ns),
            ..all
        })
        .await,
        from_two
    );
    assert_eq!(
        page(HistoryQuery {
            not_after_ns: Some(moment_ns - 1),
            ..all
        })
        .await,
        from_two[1..]
    );
    assert_eq!(page(HistoryQuery { max_bytes: 1, ..all }).await.len(), 2);

    // A `mid` from one data centre revokes the message in the other, and the tombstone keeps it.
    east.send(two.revoke(sent[1].mid())).await;
    two.exchange().await;
    two.assert_history(&["four", &long, "one", "old"]).await;
    let by_mid = async |mid| {
        history::entry_by_mid(&west.database, EPOCH, &pair.id, mid)
            .await
            .unwrap()
    };
    let tombstone = by_mid(sent[1].mid()).await.unwrap();
    assert_eq!(
        (tombstone.kind, tombstone.mid),
        (EntryKind::Tombstone, sent[1].mid)
    );
    assert_eq!(by_mid(Mid(3)).await.unwrap().body, "old");
    assert_eq!(by_mid(Mid(5)).await, None, "the seq of an event is not its mid");

    let webhooks = outbox::waiting_events(&east.database, Recipient::Webhook, 100)
        .await
        .unwrap();
    let mids = webhooks.iter().map(|event| match &event.happened {
        Some(EventBody::Message { entry, .. }) => entry.mid(),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        mids.collect::<Vec<_>>(),
        [Mid(3), Mid(4), sent[0].mid(), sent[2].mid()]
    );
}

async fn twin_is_listed_once_and_either_mid_revokes_it(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, west, pair, .. } = &two;
    let with_id = |id, text: &str| Submission {
        client_id: Some(id),
        ..pair.message(text.as_bytes())
    };
    let lower = east.send(with_id(7, "twice")).await;
    east.send(pair.message(b"between")).await;
    let higher = west.send(with_id(7, "twice")).await;
    two.exchange().await;
    two.assert_history(&["between", "twice"]).await;
    let listed = history::page(&west.database, west.newest(pair.id))
        .await
        .unwrap()
        .remove(1);
    assert_eq!(
        (listed.mid, listed.key, listed.timestamp_ns),
        (lower.mid, lower.key, lower.timestamp_ns)
    );
    assert_eq!(
        east.log(pair.id, 5).await[0].body,
        "twice",
        "a twin is relayed with its content"
    );

    east.send(two.revoke(higher.mid())).await;
    two.exchange().await;
    two.assert_history(&["between"]).await;

    // The twin and its revocation arrive in one batch.
    east.send(with_id(8, "again")).await;
    let again = west.send(with_id(8, "again")).await;
    let unerased = west.log(pair.id, again.seq.0).await;
    let revoke = west.send(two.revoke(again.mid())).await;
    assert!(
        east.receive(unerased.into_iter().chain(west.log(pair.id, revoke.seq.0).await))
            .await
    );
    assert_eq!(east.texts(pair.id).await, ["between"]);
}

async fn concurrent_room_changes_converge(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let room = Room::named("room");
    east.send(in_room(&room, "alice", "alice", RoomOperation::Create))
        .await;
    east.send(in_room(&room, "alice", "bob", RoomOperation::Pull))
        .await;
    two.exchange().await;
    // The kick is older than the leave and return, and arrives in a later transaction: only stored registers
    // make it lose.
    east.send(in_room(&room, "alice", "bob", RoomOperation::Kick))
        .await;
    east.send(in_room(&room, "alice", "carol", RoomOperation::Pull))
        .await;
    west.send(in_room(&room, "bob", "bob", RoomOperation::Leave))
        .await;
    west.send(in_room(&room, "alice", "bob", RoomOperation::Pull))
        .await;
    west.send(in_room(&room, "bob", "bob", RoomOperation::Message))
        .await;
    two.exchange().await;
    for (site, carol_joined_after) in [(east, 3), (west, 6)] {
        assert_eq!(members(site, &room).await, ["alice", "bob", "carol"]);
        assert_eq!(site.texts(room.conversation).await, ["from bob"]);
        let carol = StandingQuery {
            conversation: room.conversation,
            epoch: EPOCH,
            account: account("carol"),
        };
        let row = room::standings(&site.database, &[carol]).await.unwrap().remove(0);
        assert_eq!(row.unwrap().unwrap().windows.floor(), Seq(carol_joined_after));
    }
}

async fn cursor_digests_differ_until_the_cursors_are_shipped(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, west, pair, .. } = &two;
    let room = Room::named("room");
    east.send(room.submission(&pair.one, &pair.one, RoomOperation::Create, room.creation()))
        .await;
    // The two logs have different orders.
    east.send(pair.message(b"east")).await;
    west.send(pair.message(b"west")).await;
    two.exchange().await;
    let cursors = [
        (pair.id, &pair.one),
        (pair.id, &pair.other),
        (room.conversation, &pair.one),
    ];
    let cursors = cursors.map(|(conversation, account)| CursorId {
        conversation,
        account: account.clone(),
        class: DeviceClass(1),
    });
    for (cursor, seq) in cursors.iter().zip([4, 4, 1]) {
        east.confirm(cursor, seq).await;
    }
    west.confirm(&cursors[0], 3).await;
    let differing = async || {
        let all = (Slot(0), Slot(SLOT_COUNT));
        let own = digest::page(&east.database, EPOCH, Kind::Cursors, all, 100)
            .await
            .unwrap();
        let theirs = digest::page(&west.database, EPOCH, Kind::Cursors, all, 100)
            .await
            .unwrap();
        let keyed = own.cursors(&unmatched(&own.digests, &theirs.digests));
        digest::cursor_subjects(&east.database, EPOCH, &keyed)
            .await
            .unwrap()
    };
    let subjects = differing().await;
    assert!(
        cursors
            .into_iter()
            .all(|cursor| subjects.contains(&Subject::Cursor(cursor))),
        "{subjects:?}"
    );
    assert_eq!(east.ship_cursors(west).await, 0);
    assert_eq!(differing().await, []);
}

async fn cursor_passes_only_confirmed_entries(engine: Engine) {
    let two = Two::new(engine, &["old"], &[3]).await;
    let Two { east, west, pair, .. } = &two;
    let phone = two.bobs_cursor(1);
    let laptop = two.bobs_cursor(2);
    east.confirm(&phone, 2).await;
    east.confirm(&laptop, 0).await;
    assert_eq!(east.ship_cursors(west).await, 0);
    assert_eq!(
        (west.cursor(&phone).await, west.cursor(&laptop).await),
        (Some(2), Some(0))
    );
    assert_eq!(
        west.owed(1, OwedKind::Cursor).await,
        [],
        "it does not return to its sender"
    );
    let relayed = west.owed(3, OwedKind::Cursor).await;
    assert_eq!(relayed.len(), 2);

    // East: 4 is common, 5-44 are its own. West: 4 is common, 5 is its own, 6-45 are east's.
    east.send(pair.message(b"common")).await;
    two.exchange().await;
    west.send(pair.message(b"unconfirmed")).await;
    east.submit((0..40).map(|_| pair.message(b"confirmed")).collect())
        .await;
    east.confirm(&phone, 44).await;
    assert_eq!(east.ship_cursors(west).await, 1, "west lacks the head");
    assert_eq!(west.cursor(&phone).await, Some(2));
    two.exchange().await;
    assert_eq!(east.ship_cursors(west).await, 0);
    assert_eq!(west.cursor(&phone).await, Some(4));
    east.confirm(&phone, 45).await;
    east.ship_cursors(west).await;
    assert_eq!(west.cursor(&phone).await, Some(45));

    // A cursor that was marked again stays owed. One that does not move is not marked.
    tim_store::owed::clear(&west.database, &relayed).await.unwrap();
    assert_eq!(west.owed(3, OwedKind::Cursor).await.len(), 1);
    west.confirm(&laptop, 45).await;
    east.confirm(&laptop, 4).await;
    tim_store::owed::clear(&west.database, &west.owed(3, OwedKind::Cursor).await)
        .await
        .unwrap();
    east.ship_cursors(west).await;
    assert_eq!(west.cursor(&laptop).await, Some(45));
    assert_eq!(west.owed(3, OwedKind::Cursor).await, []);
}

async fn replicated_conversation_is_never_written_without_events(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, pair, .. } = &two;
    east.send(pair.message(b"event")).await;
    let late = Site::open(&two.databases[0], 1).await;
    let batch = late.batch(vec![pair.message(b"refused")]).await;
    let outcomes = append::commit(&late.database, &[batch], now_ns()).await.unwrap();
    assert_eq!(outcomes, [ConversationOutcome::Fenced(FenceRefusal::Closing)]);
    assert_eq!(late.texts(pair.id).await, ["event"]);

    late.store.set_topology(Topology {
        own: late.number,
        peers: vec![two.west.number],
        is_active: false,
    });
    assert!(late.send(pair.message(b"continued")).await.mid.is_some());
    let other = Pair::new("carol", "dave");
    let request = submission(&other, &other.one, &other.other, Operation::AddFriend, b"");
    assert_eq!(late.send(request).await.mid, None);
    assert_eq!(late.owed_entries(2).await, [(3, 4)]);
    assert!(state_of(&late.database, pair).await.relations.are_friends());
}

async fn log_reads_are_limited_and_isolate_damage(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let Two { east, pair, .. } = &two;
    let other = Pair::new("carol", "dave");
    east.send(submission(
        &other,
        &other.one,
        &other.other,
        Operation::AddFriend,
        b"",
    ))
    .await;
    east.submit(
        [100, 30_000, 100, 30_000]
            .map(|bytes| pair.message(&vec![b'x'; bytes]))
            .into(),
    )
    .await;
    let range = |pair: &Pair, from, to, epoch| {
        let conversation = pair.id;
        let from = Seq(from);
        let to = Seq(to);
        (
            LogRange {
                conversation,
                from,
                to,
            },
            epoch,
        )
    };
    let read = async |ranges: &[_], max_bytes| -> Vec<String> {
        let describe = |page: Page| match page {
            Page::Events(events) => {
                let events = events
                    .iter()
                    .map(|event| (event.seq.0, event.submission.body.len()));
                format!("{:?}", events.collect::<Vec<_>>())
            }
            Page::End(heads) => format!("End {}", heads.len()),
            other => format!("{other:?}"),
        };
        replication::read_logs(&east.database, ranges, max_bytes)
            .await
            .unwrap()
            .into_iter()
            .map(describe)
            .collect()
    };
    let both = [range(pair, 1, 100, EPOCH), range(&other, 1, 1, EPOCH)];
    assert_eq!(read(&both, 1).await, ["[(3, 100)]", "Skipped"]);
    assert_eq!(
        read(&both, 40_000).await,
        ["[(3, 100), (4, 30000), (5, 100)]", "Skipped"]
    );
    let stale = tim_core::id::Epoch(9);
    let unknown = Pair::new("erin", "frank");
    let edges = [
        range(pair, 6, 6, EPOCH),
        range(pair, 7, 9, EPOCH),
        range(&unknown, 0, 9, EPOCH),
        range(pair, 3, 3, stale),
    ];
    assert_eq!(
        read(&edges, 1 << 20).await,
        ["[(6, 30000)]", "End 1", "End 0", "Moved"]
    );

    let events: Vec<_> = east
        .log(pair.id, 1)
        .await
        .iter()
        .map(|sent| sent.event().unwrap().0)
        .collect();
    let mut another = events.clone();
    another[1].id = next_key();
    let wanted = [
        (pair.id, events.clone()),
        (pair.id, another),
        (unknown.id, events),
    ]
    .map(|one| (one, EPOCH));
    assert_eq!(
        replication::has_events(&east.database, &wanted).await.unwrap(),
        [Ok(true), Ok(false), Ok(false)]
    );

    two.databases[0]
        .sql("UPDATE tim_replica SET sealed = conversation WHERE version > 2")
        .await;
    assert_eq!(read(&both, 1 << 20).await, ["Unreadable", "[(1, 0)]"]);
}

async fn events_after_a_damaged_one_are_replicated(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let pair = &two.pair;
    let revoked = east.send(pair.message(b"revoked")).await.mid();
    for text in ["lost", "kept", "later"] {
        east.send(pair.message(text.as_bytes())).await;
    }
    for operation in [Operation::Revoke(revoked), Operation::BlockAccount] {
        east.send(submission(pair, &pair.one, &pair.other, operation, b""))
            .await;
    }
    for damage in [
        "UPDATE tim_message SET sealed = message WHERE seq = 4",
        "UPDATE tim_event SET sealed = event WHERE seq IN (5, 8)",
    ] {
        two.databases[0].sql(damage).await;
    }
    east.ship(west).await;
    assert_eq!(west.texts(pair.id).await, ["later", "kept"]);

    // The block was in a damaged record, so it arrives through the sweep.
    let digests = async |site: &Site| {
        let all = (Slot(0), Slot(SLOT_COUNT));
        let page = digest::page(&site.database, EPOCH, Kind::Registers, all, 100);
        page.await.unwrap().digests
    };
    assert_ne!(digests(east).await, digests(west).await);
    let page = replication::registers(&east.database, EPOCH, &pair.id, None)
        .await
        .unwrap();
    assert_eq!(
        replication::has_events(&west.database, &[((pair.id, page.heads), EPOCH)])
            .await
            .unwrap(),
        [Ok(true)]
    );
    assert!(west.receive(page.parts).await);
    assert_eq!(digests(east).await, digests(west).await);
    assert!(!state_of(&west.database, pair).await.relations.are_friends());
}

async fn register_repair_enables_encryption(engine: Engine) {
    let two = Two::new(engine, &[], &[]).await;
    let east = &two.east;
    let west = &two.west;
    let pair = &two.pair;
    east.send(pair.message(b"plain")).await;
    two.exchange().await;
    east.send(submission(pair, &pair.one, &pair.other, Operation::Encrypt, b""))
        .await;
    let digests = async |site: &Site| {
        let all = (Slot(0), Slot(SLOT_COUNT));
        let page = digest::page(&site.database, EPOCH, Kind::Registers, all, 100);
        page.await.unwrap().digests
    };
    let mut own = digests(east).await;
    let theirs = digests(west).await;
    assert_eq!(unmatched(&own, &theirs), []);
    own[0].hash_encryption();
    assert_eq!(unmatched(&own, &theirs), own);
    let page = replication::registers(&east.database, EPOCH, &pair.id, None)
        .await
        .unwrap();
    assert!(west.receive(page.parts).await);
    assert_ne!(state_of(&west.database, pair).await.key_epoch, 0);
    assert_eq!(digests(east).await, digests(west).await);
}
