//! Requests do not fetch the rows that they leave out. Each test counts the rows that the node receives.

use super::inbox::{call, post, request, text};
use super::{create_room, membership, send, start_with, user};
use crate::support::messenger::auth_with_gaps;
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use tim_config::Reach;
use tim_core::conversation::{Declaration, RoomOperation, SentMessages};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_core::tenant::Tenant;
use tim_node_service::accounts::deletion;
use tim_node_service::declared_rooms::WantedRoom;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, RoomList, Service};
use tim_store::{Listed, ListedConversation};
use tim_wire::TimMessage;
use tim_wire::extension::op;
use tim_wire::structs::operation::NORMAL;

/// The messages that a request leaves out.
const LEFT_OUT: u64 = 1_500;
/// Enough for a page at each end of those messages, and for the request's other rows.
const ROWS_MAX: u64 = 500;

/// Returns the result of `work`, and the rows that the node has received meanwhile.
pub(super) async fn with_rows<T>(service: &Service, work: impl Future<Output = T>) -> (T, u64) {
    let store = service.runtime.databases.store();
    let database = store.database(&store.databases()[0]).unwrap();
    let before = database.rows_received();
    let result = work.await;
    (result, database.rows_received() - before)
}

/// Sends [`LEFT_OUT`] messages, and returns the newest one's `mid`.
async fn fill(service: &Service, from: &Principal, chat: &Chat) -> Option<i64> {
    let mut newest = None;
    for _ in 0..LEFT_OUT / 100 {
        let mids = join_all((0..100).map(|_| post(service, from, text(chat, "left out")))).await;
        newest = mids.into_iter().flatten().max();
    }
    newest
}

async fn clear(service: &Service, of: &Principal, chat: &Chat, mid: Option<i64>) {
    call(service, of, request(op::CLEAR_HISTORY, Some(chat), mid))
        .await
        .unwrap();
}

async fn log_in(cluster: &TestCluster) -> Raw {
    Raw::logged_in(cluster.port(0), &auth_with_gaps("alice", "phone", false)).await
}

/// Returns the texts of Alice's offline messages, and checks what they cost.
async fn backlog(service: &Service, cluster: &TestCluster) -> Vec<String> {
    let login = Box::pin(async {
        let mut device = log_in(cluster).await;
        let messages = device.offline().await;
        device.close().await;
        messages
    });
    let (messages, rows): (Vec<TimMessage>, _) = with_rows(service, login).await;
    assert!(rows <= ROWS_MAX, "{rows} rows");
    let normal = messages.into_iter().filter(|message| message.od_type == NORMAL);
    normal.filter_map(|message| message.data_string).collect()
}

#[tim_macros::scenario]
async fn login_skips_cleared_messages_and_those_of_a_cancelled_room() {
    let (service, (_node, cluster)) =
        start_with(|config| config.accounts.allow_non_friend_messages = true).await;
    cluster.register(0, "alice").await;
    let alice = Principal::administered(AccountId::new("alice").unwrap(), None);
    let bob = user(&service, "bob").await;
    let mut device = log_in(&cluster).await;
    device.offline().await;
    let room = RoomId::new(device.new_room(OPEN, &[]).await).unwrap();
    device.close().await;

    let join = membership(&room, RoomOperation::Join, None);
    service.send_path.submit(&bob, join).await.unwrap();
    fill(&service, &bob, &Chat::Room(room.clone())).await;
    service.delete_room(&room).await.unwrap();
    assert_eq!(backlog(&service, &cluster).await, [""; 0]);

    let to_alice = Chat::Peer(alice.account.clone());
    let newest = fill(&service, &bob, &to_alice).await;
    post(&service, &bob, text(&to_alice, "kept")).await;
    clear(&service, &alice, &Chat::Peer(bob.account.clone()), newest).await;
    assert_eq!(backlog(&service, &cluster).await, ["kept"]);
}

#[tim_macros::scenario]
async fn export_skips_what_both_accounts_have_cleared() {
    let (service, _node) = start_with(|config| config.accounts.allow_non_friend_messages = true).await;
    let alice = user(&service, "alice").await;
    let bob = user(&service, "bob").await;
    let to_alice = Chat::Peer(alice.account.clone());
    let by_both = fill(&service, &bob, &to_alice).await;
    let by_one = post(&service, &bob, text(&to_alice, "kept by Bob")).await;
    clear(&service, &alice, &Chat::Peer(bob.account.clone()), by_one).await;
    clear(&service, &bob, &to_alice, by_both).await;
    let tenant = Tenant::default();
    let (page, rows) = with_rows(&service, service.export_page(&tenant, None)).await;
    let lines = page.unwrap().lines;
    assert!(
        lines.contains("kept by Bob") && !lines.contains("left out"),
        "{lines}"
    );
    assert!(rows <= ROWS_MAX, "{rows} rows");
}

#[tim_macros::scenario]
async fn page_of_a_tenants_accounts_does_not_look_up_the_whole_list() {
    let (service, _node) = start_with(|config| config.tenants.enabled = true).await;
    // These belong to no tenant, so the first batch cannot fill the page.
    let mut accounts = Vec::from(["gone", "unknown"].map(|name| AccountId::new(name).unwrap()));
    for number in 0..100 {
        accounts.push(user(&service, &format!("user{number}")).await.account);
    }
    let tenant = Tenant::default();
    let page = service.runtime.databases.first_accounts_in(&tenant, &accounts, 3);
    let (page, rows) = with_rows(&service, page).await;
    assert_eq!(page.unwrap(), accounts[2..5]);
    assert!(rows <= 50, "{rows} rows");
}

/// [`with_rows`] for a read that no cache makes cheaper. The node's jobs may add rows to any one attempt.
async fn with_fewest_rows<F: Future>(service: &Service, read: impl Fn() -> F) -> (F::Output, u64) {
    let mut attempts = Vec::new();
    for _ in 0..5 {
        attempts.push(with_rows(service, Box::pin(read())).await);
    }
    attempts.into_iter().min_by_key(|(_, rows)| *rows).unwrap()
}

fn statements(service: &Service) -> u64 {
    let store = service.runtime.databases.store();
    store.database(&store.databases()[0]).unwrap().statements_sent()
}

async fn declare(service: &Service, name: &str, members: Vec<AccountId>) -> RoomId {
    let declaration = Declaration {
        name: name.to_owned(),
        tenant: Tenant::default(),
    };
    let names = BTreeMap::new();
    let wanted = WantedRoom {
        members: Some(members),
        ..WantedRoom::default()
    };
    let declared = service.declare_room(&declaration, wanted, &names);
    declared.await.unwrap().id
}

#[tim_macros::scenario]
async fn check_of_contact_costs_the_shorter_list_in_both_directions() {
    let (service, _node) = start_with(|config| {
        config.accounts.reach = Reach::Assigned;
        config.accounts.allow_non_friend_messages = true;
    })
    .await;
    let support = user(&service, "support").await;
    let buyer = user(&service, "buyer").await;
    let stranger = user(&service, "stranger").await;
    let databases = &service.runtime.databases;
    let mut former = Vec::new();
    for number in 0..LEFT_OUT {
        let room = RoomId::new(format!("former{number}")).unwrap();
        let listed = ListedConversation {
            conversation: placement::room_conversation(&room),
            what: Listed::Room(room),
        };
        former.push((support.account.clone(), listed));
    }
    databases.list_all(&former).await.unwrap();
    declare(
        &service,
        "order",
        vec![support.account.clone(), buyer.account.clone()],
    )
    .await;
    for (from, to, is_known) in [
        (&buyer, &support, true),
        (&support, &buyer, true),
        (&stranger, &support, false),
        (&support, &stranger, false),
    ] {
        let access = &service.access;
        let ask = || access.accounts_for(&from.account, vec![to.account.clone()]);
        let (known, rows) = with_fewest_rows(&service, ask).await;
        assert_eq!(known.unwrap().len(), usize::from(is_known));
        // The first 32 rows of the long list, the short one, and a fence for each read.
        assert!(rows <= 100, "{rows} rows for a profile");
    }
    for (from, to, is_known) in [
        (&support, &stranger, false),
        (&buyer, &support, true),
        (&support, &buyer, true),
    ] {
        let (sent, rows) = with_rows(&service, Box::pin(send(&service, from, to, None))).await;
        assert_eq!(sent.is_ok(), is_known, "{sent:?}");
        assert!(rows <= ROWS_MAX, "{rows} rows for a message");
    }
}

/// Returns a room's list, sorted, and checks what each page costs.
async fn all_pages(service: &Service, room: &RoomId, list: RoomList<'_>, limit: usize) -> Vec<AccountId> {
    let mut found = Vec::new();
    let mut after: Option<AccountId> = None;
    loop {
        let read = || {
            service
                .access
                .room_list_page(room, list, None, after.clone(), limit)
        };
        let (page, rows) = with_fewest_rows(service, read).await;
        assert!(rows <= 200, "{rows} rows");
        let page = page.unwrap();
        assert!(page.accounts.len() == limit || page.next.is_none(), "{page:?}");
        found.extend(page.accounts);
        after = page.next;
        if after.is_none() {
            found.sort();
            return found;
        }
    }
}

#[tim_macros::scenario]
async fn pages_of_bans_also_have_those_who_have_blocked_the_room() {
    let (service, _node) = start_with(|_| {}).await;
    let founder = user(&service, "founder").await;
    let room = create_room(&service, &founder).await;
    let mut banned = Vec::new();
    for number in 0..9 {
        let member = user(&service, &format!("user{number}")).await;
        let join = membership(&room, RoomOperation::Join, None);
        service.send_path.submit(&member, join).await.unwrap();
        if number % 2 == 0 {
            let block = membership(&room, RoomOperation::Block, None);
            service.send_path.submit(&member, block).await.unwrap();
        }
        if number < 7 {
            let ban = membership(&room, RoomOperation::Ban, Some(&member));
            service.send_path.submit(&founder, ban).await.unwrap();
            banned.push(member.account.clone());
        }
    }
    assert_eq!(all_pages(&service, &room, RoomList::Banned, 2).await, banned);
}

#[tim_macros::scenario]
async fn pages_of_a_room_cost_their_length_and_its_export_has_every_member() {
    let (service, _node) = start_with(|_| {}).await;
    let mut members = Vec::new();
    for number in 0..300 {
        members.push(user(&service, &format!("user{number}")).await.account);
    }
    let room = declare(&service, "large", members.clone()).await;
    members.sort();
    assert_eq!(all_pages(&service, &room, RoomList::Members, 100).await, members);
    let lines = export(&service).await;
    let records = Vec::from_iter(lines.lines().filter(|line| line.contains(r#""type":"member""#)));
    assert_eq!((records.len(), BTreeSet::from_iter(&records).len()), (300, 300));
}

async fn export(service: &Service) -> String {
    let tenant = Tenant::default();
    let mut lines = String::new();
    let mut after = None;
    loop {
        let page = service.export_page(&tenant, after.as_deref()).await.unwrap();
        lines += &page.lines;
        after = page.next;
        if after.is_none() {
            return lines;
        }
    }
}

#[tim_macros::scenario]
async fn export_and_deletion_handle_many_short_conversations_per_statement() {
    const PEERS: usize = 48;
    let (service, _node) = start_with(|config| {
        config.accounts.allow_non_friend_messages = true;
        config.accounts.deletion.settle_seconds = 1;
    })
    .await;
    // An administrator meets no rate limit.
    let alice = Principal::administered(user(&service, "alice").await.account, None);
    for number in 0..PEERS {
        let peer = user(&service, &format!("user{number}")).await;
        let room = create_room(&service, &peer).await;
        let join = membership(&room, RoomOperation::Join, None);
        service.send_path.submit(&alice, join).await.unwrap();
        for chat in [Chat::Peer(peer.account.clone()), Chat::Room(room)] {
            post(&service, &alice, text(&chat, "by Alice")).await;
        }
    }
    let conversations = 2 * PEERS as u64;
    // The first export also waits for the account index.
    assert_eq!(export(&service).await.matches("by Alice").count(), 2 * PEERS);
    let before = statements(&service);
    export(&service).await;
    let sent = statements(&service) - before;
    assert!(sent <= 3 * conversations, "{sent} statements for the export");

    let before = statements(&service);
    deletion::begin(&service.accounts, &alice.account, SentMessages::Erased)
        .await
        .unwrap();
    // Each poll of the test is a statement, and a busy machine needs more of them.
    let polls = AtomicU64::new(0);
    eventually("the deletion", async || {
        polls.fetch_add(1, Ordering::Relaxed);
        deletion::list(&service.runtime).await.unwrap().is_empty()
    })
    .await;
    let sent = statements(&service) - before - polls.into_inner();
    assert!(sent <= 20 * conversations, "{sent} statements for the deletion");
    assert!(!export(&service).await.contains("by Alice"));
}
