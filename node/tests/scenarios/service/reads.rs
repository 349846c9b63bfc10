//! Requests do not fetch the rows that they leave out. Each test counts the rows that the node receives.

use super::inbox::{call, post, request, text};
use super::{membership, start_with, user};
use crate::support::TestCluster;
use crate::support::messenger::auth_with_gaps;
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use futures::future::join_all;
use tim_core::conversation::RoomOperation;
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_node_service::messenger::Chat;
use tim_node_service::{Principal, Service};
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
