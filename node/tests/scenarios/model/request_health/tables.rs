//! Breaks each table of the schema in turn, under the request that `tables.txt` names for it.

use super::{INTERVAL, failing, set_hidden, until_cleared, until_reported};
use crate::model::tenants::app::App;
use crate::model::tenants::table::{self, Line, Values};
use crate::model::tenants::{admin_token, sweep};
use crate::privacy::mailboxes::{self, Visitor};
use crate::support::TestCluster;
use crate::support::datacenters::Deployment;
use crate::support::federation::Federation;
use crate::support::federation::users::{Master, join};
use crate::support::messenger::{request, with_peer};
use crate::support::raw::{self, Raw, auth};
use crate::support::receiver::Receiver;
use tim_test_support::push::PushReceiver;
use tim_wire::extension::op;
use tim_wire::{Command, Encoding};

/// The actors whose requests are lines of the table.
const LOCAL: [&str; 2] = ["me", "root"];
/// How many of their tables are broken without `--full`.
const QUICK_TABLES: usize = 7;

/// Returns the tables whose line has one of these actors. Fails if any table of the schema has no line.
fn tables(actors: &[&str]) -> Vec<(String, Line)> {
    let schema = tim_store::schema_reference();
    let names = schema.lines().filter_map(|line| line.strip_prefix("## "));
    let text = include_str!("tables.txt");
    let lines = names.map(|name| (name.to_owned(), table::section_of(text, name).remove(0)));
    let tables = Vec::from_iter(lines.filter(|(_, line)| actors.contains(&line.actor)));
    assert!(!tables.is_empty());
    tables
}

async fn check(cluster: &TestCluster, table: &str, request: impl AsyncFnMut()) {
    set_hidden(cluster, table, true);
    let report = until_reported(cluster, table, request).await;
    eprintln!("{report}");
    set_hidden(cluster, table, false);
    until_cleared(cluster).await;
}

/// Starts a node that has every local feature in use.
pub(super) async fn start() -> (TestCluster, App, PushReceiver) {
    let push = Box::pin(PushReceiver::start()).await.unwrap();
    let providers = push.config();
    let (web_push, _) = providers.split_once("[push.apns]").unwrap();
    let (token, tokens) = admin_token("root", "admin", None);
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    let secret = cluster.directory.path().join("hook.secret");
    let port = Receiver::start().await.port;
    std::fs::write(&secret, "s".repeat(32)).unwrap();
    let webhooks = format!("[webhooks]\nurl = 'http://127.0.0.1:{port}/hook'\nsecret_file = {secret:?}\n");
    cluster.extra = [sweep::CONFIG, &webhooks, web_push, &tokens].concat();
    cluster.run_all().await;
    let mut app = App::new(&cluster, "shop", &token, &push.endpoint("device"));
    app.prepare("stored", &Values::new()).await;
    app.log_in().await;
    app.prepare("live", &Values::new()).await;
    (cluster, app, push)
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn of_one_cluster() {
    let tables = tables(&LOCAL);
    let quick = &tables[..QUICK_TABLES];
    for actor in LOCAL {
        assert!(quick.iter().any(|(_, line)| line.actor == actor), "{actor}");
    }
    Box::pin(check_local(quick)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_all_of_one_cluster() {
    Box::pin(check_local(&tables(&LOCAL))).await;
}

async fn check_local(tables: &[(String, Line)]) {
    let (cluster, mut app, _push) = Box::pin(start()).await;
    for (index, (table, line)) in tables.iter().enumerate() {
        if line.actor == "me" {
            app.log_in().await;
        }
        check(&cluster, table, async || {
            app.send(line.actor, line.request, &Values::new()).await;
        })
        .await;
        // A success ends the streak, which a later table with this request would otherwise continue.
        let later = &tables[index + 1..];
        if later.iter().any(|(_, other)| other.request == line.request) {
            let response = app.send(line.actor, line.request, &Values::new()).await;
            assert!(response.is_success(), "{}: {response}", line.request);
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn of_background_work_fail_no_request() {
    let (cluster, mut app, _push) = Box::pin(start()).await;
    for (table, _) in tables(&["background"]) {
        set_hidden(&cluster, &table, true);
    }
    for _ in 0..6 {
        for (_, line) in tables(&LOCAL) {
            let response = app.send(line.actor, line.request, &Values::new()).await;
            assert!(response.is_success(), "{}: {response}", line.request);
        }
        app.take_deliveries().await;
        cluster.advance(INTERVAL).await;
        assert_eq!(failing(&cluster.status(0).await), "");
    }
}

#[tim_macros::scenario]
async fn of_mailboxes() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    cluster.register(0, "alice").await;
    let mut account = Raw::online(cluster.port(0), "alice", None, Encoding::Json).await;
    for (table, _) in tables(&["quota"]) {
        check(&cluster, &table, async || {
            assert!(mailboxes::token(&mut account, 1).await.is_err());
        })
        .await;
    }
    let token = mailboxes::token(&mut account, 1).await.unwrap();
    let mut visitor = Visitor::on(Raw::connect(cluster.port(0)).await).await;
    assert_eq!(visitor.run(op::CREATE_MAILBOX, (1, 1), token).await, 0);
    for (table, _) in tables(&["mailbox"]) {
        check(&cluster, &table, async || {
            assert_ne!(visitor.put(1, table.as_bytes()).await, 0)
        })
        .await;
        // A success ends the streak, which the next table would otherwise continue.
        assert_eq!(visitor.put(1, table.as_bytes()).await, 0);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_of_data_centres() {
    let mut sites = Deployment::start(&[1, 1, 1]).await;
    sites.enable_majority_registration();
    sites.until_voters(3).await;
    let cluster = &sites[0];
    let (_, bob) = cluster.friends("alice", "bob").await;
    for (table, line) in tables(&["replicated"]) {
        let mut alice = cluster.login(0, "alice").await;
        check(cluster, &table, async || match line.request {
            "register" => drop(
                raw::post(
                    cluster.port(0),
                    Command::Register,
                    Encoding::Json,
                    &auth("carol", "secret"),
                )
                .await,
            ),
            _ => alice.say(&bob, "text").await,
        })
        .await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn of_federation() {
    let net = Federation::start(&[1]).await;
    for ((table, line), number) in tables(&["federated"]).into_iter().zip(1..) {
        let (mut owner, mut user) = join(&net, 0, &format!("user{number}"), Master(number)).await;
        let (_, peer) = join(&net, 0, &format!("peer{number}"), Master(100 + number)).await;
        let update = owner.join_request(Master(number), 2, &[net.id(0)]);
        check(&net[0], &table, async || match line.request {
            "addFriend" => user.client.add_friend(&peer.id).await,
            op::JOIN_NETWORK => drop(owner.client.try_call(update.clone()).await),
            op::FIND_ADDRESS => drop(user.client.try_call(with_peer(op::FIND_ADDRESS, &peer.id)).await),
            name => drop(owner.client.try_call(request(name)).await),
        })
        .await;
    }
}
