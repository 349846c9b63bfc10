//! Read positions and preferences.

use bytes::Bytes;
use tim_catalogue::storage::DAMAGED_ROW;
use tim_core::conversation::{MemberState, MemberStateChange, RoomOperation};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, DeviceClass, Epoch, Mid, Seq};
use tim_core::inbox::Visibility;
use tim_store::owed::{self, OwedKind, Subject};
use tim_store::{
    Admitted, Advanced, CursorAdvance, Database, HistoryQuery, MemberStateId, MemberStateOutcome, cursor,
    erase, history, member_state,
};

use crate::inbox::details;
use crate::replication::site::{Site, now_ns};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, append_one, on_every_engine};

on_every_engine!(
    batch_of_changes_is_validated_and_applied_in_order,
    damaged_state_fails_only_its_own_account,
    states_and_cursors_share_a_transaction_despite_a_stale_cursor,
    concurrent_first_changes_are_both_kept,
    receipts_are_paged_and_list_current_members_only,
    states_converge_between_data_centers_and_are_relayed_once,
    history_pages_both_ways_past_cleared_messages_but_keeps_late_ones,
);

pub(crate) fn id(conversation: ConversationId, account: &AccountId) -> MemberStateId {
    MemberStateId {
        conversation,
        account: account.clone(),
    }
}

pub(crate) fn read(mid: Mid) -> MemberStateChange {
    MemberStateChange {
        read: Some(mid),
        ..MemberStateChange::default()
    }
}

pub(crate) fn pin(pinned: bool) -> MemberStateChange {
    MemberStateChange {
        pinned: Some(pinned),
        ..MemberStateChange::default()
    }
}

pub(crate) async fn save(
    database: &Database,
    changes: &[((MemberStateId, MemberStateChange), Epoch)],
    now_ms: i64,
) -> Vec<Admitted<MemberStateOutcome>> {
    let saved = cursor::save_positions(database, 0, &[], changes, now_ms).await;
    saved.unwrap().states
}

pub(crate) async fn change(
    site: &Site,
    changes: Vec<(MemberStateId, MemberStateChange)>,
) -> Vec<MemberStateOutcome> {
    let changes: Vec<_> = changes.into_iter().map(|change| (change, site.epoch)).collect();
    let outcomes = save(&site.database, &changes, now_ns() / 1_000_000).await;
    outcomes.into_iter().map(Result::unwrap).collect()
}

pub(crate) async fn read_up_to(site: &Site, pair: &Pair, account: &AccountId, mid: Mid) {
    let outcomes = change(site, vec![(id(pair.id, account), read(mid))]).await;
    assert!(
        matches!(outcomes[0], MemberStateOutcome::Applied { after, .. } if after.read == mid),
        "{outcomes:?}"
    );
}

pub(crate) async fn state(site: &Site, id: &MemberStateId) -> Option<MemberState> {
    let states = member_state::find_many(&site.database, &[(id.clone(), site.epoch)]).await;
    states.unwrap().remove(0).unwrap()
}

/// Ships and clears the states that are owed to `peer`.
pub(crate) async fn ship_states(site: &Site, peer: &Site) {
    for owed in site.owed(peer.number.0, OwedKind::MemberState).await {
        let Subject::MemberState(id) = owed.subject.clone() else {
            panic!("{owed:?}")
        };
        let sent = MemberState::decode(&state(site, &id).await.unwrap().encode()).unwrap();
        let states = [((id, sent), peer.epoch)];
        let merged = member_state::merge(&peer.database, site.number, &states).await;
        merged.unwrap().remove(0).unwrap();
        owed::clear(&site.database, &[owed]).await.unwrap();
    }
}

async fn batch_of_changes_is_validated_and_applied_in_order(engine: Engine) {
    use MemberStateOutcome::{Applied, BeyondNewest, NoConversation};
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&site.database).await;
    site.submit(vec![pair.message(b"three"), pair.message(b"four")])
        .await;
    let bob = id(pair.id, &pair.other);
    let unknown = id(Pair::new("bob", "carol").id, &pair.other);
    let changes = [
        read(Mid(4)),
        read(Mid(3)),
        read(Mid(5)),
        read(Mid::FIRST_EVENT),
        pin(true),
    ];
    let mut changes = Vec::from(changes.map(|change| (bob.clone(), change)));
    changes.push((unknown.clone(), pin(true)));
    let outcomes = change(&site, changes).await;
    let [
        Applied { .. },
        Applied { before, after, .. },
        BeyondNewest,
        BeyondNewest,
        Applied { after: last, .. },
        NoConversation,
    ] = outcomes[..]
    else {
        panic!("{outcomes:?}")
    };
    assert_eq!(before, after, "a read position does not go back");
    assert_eq!(
        (last.read, last.pinned.is_set, last.muted.is_set),
        (Mid(4), true, false)
    );
    assert_eq!(
        (state(&site, &bob).await, state(&site, &unknown).await),
        (Some(last), None)
    );
    assert_eq!(fresh.sum("pinned", "tim_member_state").await, "1");

    let site = site.replicating(&[2]);
    let event = site.send(pair.message(b"an event")).await.mid();
    let beyond = [Mid(event.0 + 1), Mid(u64::MAX)].map(|mid| (bob.clone(), read(mid)));
    assert_eq!(change(&site, beyond.into()).await, [BeyondNewest; 2]);
    read_up_to(&site, &pair, &pair.other, event).await;
    read_up_to(&site, &pair, &pair.other, event).await;
    assert_eq!(
        fresh.sum("version", "tim_member_state").await,
        "2",
        "a repetition writes nothing"
    );

    erase::remove_traces(&site.database, EPOCH, &pair.id, &pair.other)
        .await
        .unwrap();
    assert_eq!(state(&site, &bob).await, None);
}

async fn damaged_state_fails_only_its_own_account(engine: Engine) {
    use MemberStateOutcome::{Applied, Unreadable};
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    let database = &site.database;
    pair.befriend(database).await;
    read_up_to(&site, &pair, &pair.one, Mid(1)).await;
    fresh
        .sql("UPDATE tim_member_state SET sealed = SUBSTR(sealed, 1, LENGTH(sealed) - 1)")
        .await;
    let ids = [id(pair.id, &pair.one), id(pair.id, &pair.other)];

    let outcomes = change(&site, ids.clone().map(|id| (id, read(Mid(2)))).into()).await;
    let [Unreadable(cause), Applied { after, .. }] = outcomes[..] else {
        panic!("{outcomes:?}")
    };
    assert_eq!((cause, after.read), (&DAMAGED_ROW, Mid(2)));
    let foreign = ids.clone().map(|id| ((id, after), EPOCH));
    let merged = member_state::merge(database, DataCenterNumber(2), &foreign)
        .await
        .unwrap();
    assert!(
        matches!(merged[..], [Ok(Unreadable(_)), Ok(Applied { .. })]),
        "{merged:?}"
    );

    let states = member_state::find_many(database, &ids.map(|id| (id, EPOCH))).await;
    assert_eq!(states.unwrap(), [Ok(None), Ok(Some(after))]);
    let page = member_state::receipts(database, EPOCH, &pair.id, None, 10)
        .await
        .unwrap();
    assert_eq!(page.receipts, [(pair.other.clone(), Mid(2))]);
    assert!(details(database, &[&pair]).await[0].is_some());
}

async fn concurrent_first_changes_are_both_kept(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let one = Site::open(&fresh, 1).await;
    let two = Site::open(&fresh, 1).await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&one.database).await;
    for number in 0..10 {
        let id = id(pair.id, &account(&format!("member{number}")));
        tokio::join!(
            Box::pin(change(&one, vec![(id.clone(), read(Mid(2)))])),
            Box::pin(change(&two, vec![(id.clone(), pin(true))])),
        );
        let state = state(&one, &id).await.unwrap();
        assert_eq!((state.read, state.pinned.is_set), (Mid(2), true));
    }
}

async fn receipts_are_paged_and_list_current_members_only(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let site = Site::open(&fresh, 1).await;
    let room = Room::named("room");
    let founder = account("founder");
    let members: Vec<AccountId> = (0..150).map(|number| account(&format!("m{number:03}"))).collect();
    let all = |operation, members: &[AccountId]| {
        let one = |member| room.submission(&founder, member, operation, Bytes::new());
        members.iter().map(one).collect::<Vec<_>>()
    };
    site.send(room.submission(&founder, &founder, RoomOperation::Create, room.creation()))
        .await;
    site.submit(all(RoomOperation::Pull, &members)).await;
    let reads = members
        .iter()
        .map(|member| (id(room.conversation, member), read(Mid(7))));
    change(
        &site,
        reads
            .chain([(id(room.conversation, &founder), pin(true))])
            .collect(),
    )
    .await;
    site.submit(all(RoomOperation::Kick, &members[6..])).await;

    let rows_before = site.database.rows_received();
    let first = member_state::receipts(&site.database, EPOCH, &room.conversation, None, 3)
        .await
        .unwrap();
    let after = first.receipts.last().map(|(account, _)| account);
    let second = member_state::receipts(&site.database, EPOCH, &room.conversation, after, 3)
        .await
        .unwrap();
    let rows = site.database.rows_received() - rows_before;
    assert!(rows <= 20, "{rows} rows");
    assert_eq!((first.more, second.more), (true, false));
    let mut receipts = [first.receipts, second.receipts].concat();
    receipts.sort();
    let expected = members[..6].iter().map(|member| (member.clone(), Mid(7)));
    assert_eq!(receipts, expected.collect::<Vec<_>>());
}

async fn states_converge_between_data_centers_and_are_relayed_once(engine: Engine) {
    let one = Fresh::new(engine).await;
    let two = Fresh::new(Engine::Sqlite).await;
    let east = Site::open(&one, 1).await.replicating(&[2, 3]);
    let west = Site::open(&two, 2).await.replicating(&[1]);
    let pair = Pair::new("alice", "bob");
    let bob = id(pair.id, &pair.other);
    pair.befriend(&west.database).await;
    let newest = west.send(pair.message(b"text")).await.mid();
    read_up_to(&west, &pair, &pair.other, newest).await;
    // The state overtakes the conversation.
    ship_states(&west, &east).await;
    let relayed = east.owed(3, OwedKind::MemberState).await;
    assert_eq!(
        (east.owed(2, OwedKind::MemberState).await.len(), relayed.len()),
        (0, 1)
    );
    assert_eq!(
        owed::backlog(&east.database, DataCenterNumber(3))
            .await
            .unwrap()
            .rows,
        1
    );
    west.ship(&east).await;

    change(&west, vec![(bob.clone(), pin(false))]).await;
    change(&east, vec![(bob.clone(), pin(true))]).await;
    owed::drop_peer(&east.database, DataCenterNumber(3))
        .await
        .unwrap();
    ship_states(&west, &east).await;
    assert_eq!(
        east.owed(3, OwedKind::MemberState).await,
        [],
        "an older state changes nothing"
    );
    ship_states(&east, &west).await;
    for site in [&east, &west] {
        let state = state(site, &bob).await.unwrap();
        assert_eq!((state.read, state.pinned.is_set), (newest, true));
    }
}

/// Returns the first letter of each message that an account sees, oldest first. Both directions must agree.
async fn visible(site: &Site, id: &MemberStateId) -> String {
    let visibility = Visibility::all().without(state(site, id).await.unwrap_or_default().cleared);
    let mut found = [Vec::new(), Vec::new()];
    for (found, mut after) in found.iter_mut().zip([Some(Mid(0)), None]) {
        let mut query = HistoryQuery {
            limit: 2,
            ..site.newest(id.conversation)
        };
        loop {
            let page = history::visible_page(&site.database, query, &visibility, after).await;
            let (entries, is_cut) = page.unwrap();
            assert!(entries.iter().all(|entry| visibility.shows(entry)));
            found.extend(entries.iter().map(|entry| char::from(entry.body[0])));
            let Some(last) = entries.last().filter(|_| is_cut) else {
                break;
            };
            after = after.map(|_| last.mid());
            query.up_to = Some(Mid(last.mid().0 - 1));
        }
    }
    assert!(found[0].iter().eq(found[1].iter().rev()), "{found:?}");
    found[0].iter().collect()
}

async fn history_pages_both_ways_past_cleared_messages_but_keeps_late_ones(engine: Engine) {
    let databases = [Fresh::new(engine).await, Fresh::new(Engine::Sqlite).await];
    let pair = Pair::new("alice", "bob");
    let older = [&b"a"[..], &[b'b'; 20_000], b"c"].map(|text| pair.message(text));
    let open = async |fresh, own, peer| {
        let site = Site::open(fresh, own).await;
        pair.befriend(&site.database).await;
        append_one(&site.database, pair.batch(2, older.to_vec())).await;
        site.replicating(&[peer])
    };
    let east = open(&databases[0], 1, 2).await;
    let west = open(&databases[1], 2, 1).await;
    let bob = id(pair.id, &pair.other);
    let clear = async |mid| {
        let clear = MemberStateChange {
            clear: Some(mid),
            ..MemberStateChange::default()
        };
        change(&east, vec![(bob.clone(), clear)]).await;
    };
    west.send(pair.message(b"d")).await;
    west.ship(&east).await;
    let late = west.send(pair.message(b"e")).await.mid();
    let mut newest = east.send(pair.message(b"f")).await.mid();
    assert_eq!(visible(&east, &bob).await, "abcdf");
    clear(Mid(3)).await;
    assert_eq!(visible(&east, &bob).await, "bcdf");
    while newest < late {
        newest = east.send(pair.message(b"f")).await.mid();
    }
    east.send(pair.message(b"g")).await;
    clear(newest).await;
    assert_eq!(visible(&east, &bob).await, "g");
    west.ship(&east).await;
    east.ship(&west).await;
    ship_states(&east, &west).await;
    for site in [&east, &west] {
        assert_eq!(visible(site, &bob).await, "eg");
    }
}

async fn states_and_cursors_share_a_transaction_despite_a_stale_cursor(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    let advance = |class, from, to| CursorAdvance {
        conversation: pair.id,
        epoch: EPOCH,
        account: pair.other.clone(),
        class: DeviceClass(class),
        from: Seq(from),
        to: Seq(to),
    };
    let first = [advance(1, 0, 1), advance(2, 0, 1)];
    cursor::advance(&database, &first).await.unwrap();

    let advances = [advance(1, 1, 2), advance(2, 0, 2), advance(3, 0, 2)];
    let reader = id(pair.id, &pair.other);
    let changes = [((reader.clone(), read(Mid(2))), EPOCH)];
    let saved = cursor::save_positions(&database, 0, &advances, &changes, 1).await;
    let saved = saved.unwrap();
    let expected = [Advanced::Moved, Advanced::Elsewhere(Seq(1)), Advanced::Moved];
    assert_eq!(saved.cursors, expected.map(Ok));
    assert!(matches!(
        saved.states[..],
        [Ok(MemberStateOutcome::Applied { .. })]
    ));
    assert_eq!(fresh.sum("position", "tim_member").await, "5");
    let stored = member_state::find_many(&database, &[(reader, EPOCH)]).await;
    assert_eq!(stored.unwrap().remove(0).unwrap().unwrap().read, Mid(2));
}
