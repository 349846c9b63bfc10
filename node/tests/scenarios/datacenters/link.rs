//! The link between data centres: refusals, activation, outages, retirement and clocks.

use crate::support::administered::make_token;
use crate::support::authority::base64_key;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, NORTH, WEST};
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually, http, operator, replace_file};
use serde_json::Value;
use std::time::Duration;
use tim_core::id::DataCenterNumber;
use tim_proto::control::v1::{DataCenterPhase, DataCenterState, StatusRequest};
use tim_store::owed;

/// Waits until `/readyz` of the first node has this status and names this code.
async fn until_readyz(cluster: &TestCluster, status: u16, code: &str) {
    let fits = |actual, body: &str| actual == status && body.contains(code);
    cluster.until(0, "/readyz", code, fits).await;
}

async fn until_metric(cluster: &TestCluster, name: &str, peer: &str, wanted: impl Fn(f64) -> bool) {
    let fits = |line: &str| {
        let value = line.rsplit(' ').next().and_then(|value| value.parse().ok());
        line.starts_with(name) && line.contains(&format!("\"{peer}\"")) && value.is_some_and(&wanted)
    };
    cluster
        .until(0, "/metrics", name, |_, body| body.lines().any(fits))
        .await;
}

/// Counts the rows that the only database of a cluster owes to a data centre.
async fn owed_rows(cluster: &TestCluster, site: usize) -> u64 {
    let (database, _) = Databases::of(cluster).await.at(b"");
    let peer = DataCenterNumber(u8::try_from(site + 1).unwrap());
    owed::backlog(&database, peer).await.unwrap().rows
}

#[tim_macros::scenario]
async fn joiner_is_refused_with_the_reason_until_it_is_corrected() {
    let mut sites = Deployment::prepare(&[1, 1]);
    sites.run(EAST).await;
    sites[EAST].register(0, "alice").await;
    let storage_key = sites[WEST].directory.path().join("storage.key");

    replace_file(&sites.link_key_file(WEST), &base64_key(1));
    replace_file(&storage_key, &base64_key(2));
    sites.spawn(WEST);
    until_readyz(&sites[WEST], 503, "TIM-N151").await;
    let has_code = |code: &'static str| move |peer: &Value| peer["cause"]["code"] == code;
    sites
        .until_peer_where(EAST, WEST, "refused", has_code("TIM-N151"))
        .await;

    // The link key is reloaded.
    std::fs::copy(sites.link_key_file(EAST), sites.link_key_file(WEST)).unwrap();
    until_readyz(&sites[WEST], 503, "TIM-N152").await;

    sites.wipe(WEST);
    replace_file(&storage_key, &base64_key(7));
    sites[WEST].extra = "[accounts]\nsalt = \"another\"\n".to_owned();
    sites.spawn(WEST);
    until_readyz(&sites[WEST], 503, "TIM-N153").await;

    // Without the section west is a cluster of its own, and leaves the border port closed.
    sites.kill(WEST);
    let section = std::mem::take(&mut sites[WEST].data_center);
    let port = sites[WEST].nodes[0].border_port;
    sites[WEST].extra.clear();
    sites[WEST].listeners = format!("border = \"127.0.0.1:{port}\"\n");
    sites.run(WEST).await;
    drop(std::net::TcpListener::bind(("127.0.0.1", port)).unwrap());
    assert_eq!(sites[WEST].status(0).await["dataCenter"], Value::Null);
    sites[WEST].register(0, "bob").await;

    sites[WEST].listeners.clear();
    sites[WEST].data_center = section;
    sites.restart(WEST).await;
    until_readyz(&sites[WEST], 200, "TIM-N157").await;
    assert_eq!(sites[WEST].status(0).await["dataCenter"]["phase"], "Inactive");
    sites[WEST].login(0, "bob").await;

    sites.wipe(WEST);
    sites.run_all().await;
    sites[WEST].login(0, "alice").await;
}

#[tim_macros::scenario]
async fn empty_data_centre_takes_the_id_format_of_the_first() {
    let mut sites = Deployment::prepare(&[1, 2]);
    // By itself, it would use keyed IDs.
    sites[WEST].extra = "[security]\n".to_owned();
    sites.run(EAST).await;
    let alice = sites[EAST].register(0, "alice").await;
    sites.run_all().await;
    for index in [0, 1] {
        let mut client = crate::support::raw::Raw::connect(sites[WEST].port(index)).await;
        assert_eq!(client.login("alice", "secret").await.n.as_ref(), Some(&alice));
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn lost_data_centre_is_retired_for_good() {
    let mut sites = Deployment::prepare(&[1, 2, 1]);
    let (token, lines) = make_token("read", "read");
    let file = sites[WEST].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    sites[WEST].extra = format!("[admin]\ntokens_file = {file:?}\n");
    sites.run_all().await;
    let (_, bob) = sites[WEST].friends("alice", "bob").await;

    // East's site loses its network: no connection is closed.
    sites.black_hole(EAST, WEST);
    sites.black_hole(EAST, NORTH);
    let mut alice = sites[WEST].login(0, "alice").await;
    alice.say(&bob, "owed to east").await;
    alice.message().await;
    alice.close().await;
    sites.until_peer(WEST, EAST, "Unreachable").await;
    assert_eq!(sites.peer_status(WEST, EAST).await["cause"]["code"], "TIM-N150");
    until_metric(&sites[WEST], "tim_border_peer_up", "east", |up| up == 0.0).await;
    assert!(owed_rows(&sites[WEST], EAST).await > 0);
    let port = sites[WEST].nodes[1].admin_port;
    let bearer = format!("Bearer {token}");
    let shows_backlog = async {
        loop {
            let headers = [("Authorization", bearer.as_str())];
            let (_, body) = http::request_with(port, ("GET", "/api/v1/cluster"), &headers, b"")
                .await
                .unwrap();
            let east = &serde_json::from_slice::<Value>(&body).unwrap()["dataCenter"]["peers"][0];
            if east["state"] == "Unreachable" && east["owed"].as_u64() > Some(0) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, shows_backlog).await.unwrap();

    let listed = sites[WEST].data_center.clone();
    sites.retire(EAST);
    sites.until_peer(WEST, EAST, "Retired").await;
    sites.until_peer(NORTH, EAST, "Retired").await;
    eventually("nothing is owed to east", async || {
        owed_rows(&sites[WEST], EAST).await == 0
    })
    .await;
    // West is the registrar now.
    sites.in_sync().await;
    sites[NORTH].register(0, "carol").await;

    // Only west hears from east again, and its configuration no longer says that east is retired.
    sites[WEST].data_center = listed;
    sites.restart(WEST).await;
    sites.heal(EAST, WEST);
    until_readyz(&sites[EAST], 503, "TIM-N156").await;
    let mut control = operator::connect(&sites[WEST], 0).await;
    let status = control
        .status(StatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    let status = status.data_center.unwrap();
    assert_eq!(
        (status.phase(), status.peers[0].state()),
        (DataCenterPhase::Active, DataCenterState::Retired)
    );
}

#[tim_macros::scenario]
async fn wrong_clock_is_reported_and_keeps_causal_order() {
    let mut sites = Deployment::prepare(&[1, 1]);
    sites[EAST].nodes[0].clock_offset = Duration::from_hours(1);
    sites.run_all().await;
    let is_reported = |peer: &Value| peer["cause"]["code"] == "TIM-N159";
    sites.until_peer_where(WEST, EAST, "ahead", is_reported).await;
    let is_an_hour = |seconds: f64| (seconds - 3_600.0).abs() < 60.0;
    until_metric(&sites[WEST], "tim_border_clock_offset", "east", is_an_hour).await;
    until_metric(&sites[EAST], "tim_border_clock_offset", "west", |seconds| {
        is_an_hour(-seconds)
    })
    .await;

    // Registering in west stores the account in both.
    let bob = sites[WEST].register(0, "bob").await;
    let alice = sites[EAST].register(0, "alice").await;
    let mut asker = sites[EAST].login(0, "alice").await;
    let mut answerer = sites[WEST].login(0, "bob").await;
    asker.offline().await;
    answerer.offline().await;
    asker.add_friend(&bob).await;
    let request = answerer.notice(4).await;
    answerer.add_friend(&alice).await;
    let acceptance = asker.notice(5).await;
    assert!(acceptance.mid > request.mid, "{request:?} {acceptance:?}");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn replication_begins_only_when_every_node_is_configured() {
    let mut sites = Deployment::default();
    sites.adopt(TestCluster::start(2, &["d0", "d1"]).await);
    sites.add(1);
    sites[EAST].register(0, "alice").await;
    sites.spawn(WEST);

    sites[EAST].terminate(0).await;
    sites.run(EAST).await;
    let names_the_node = |_, _: &str| sites[EAST].log(0).contains("node chat-1 is not configured");
    sites[EAST]
        .until(0, "/healthz", "waiting for chat-1", names_the_node)
        .await;
    assert_eq!(sites[EAST].status(0).await["dataCenter"]["phase"], "Inactive");
    until_readyz(&sites[WEST], 503, "TIM-N158").await;

    sites[EAST].terminate(1).await;
    sites.run_all().await;
    sites[WEST].login(0, "alice").await;

    let section = sites[EAST].data_center.clone();
    sites[EAST].terminate(1).await;
    for wrong in [String::new(), section.replace("\"east\"", "\"eastern\"")] {
        sites[EAST].data_center = wrong;
        sites[EAST].spawn(1);
        assert_ne!(sites[EAST].ended(1).await, Some(0));
        assert!(
            sites[EAST]
                .log(1)
                .contains("TIM-N155 the databases belong to data centre east")
        );
    }
}

#[tim_macros::scenario]
async fn link_key_that_is_replaced_removed_or_revoked_admits_no_link() {
    let mut sites = Deployment::prepare(&[1, 1]);
    sites.run(EAST).await;
    sites.run(WEST).await;
    let key = sites.link_key_file(WEST);
    let revoked = sites[WEST].nodes[0].directory.join("revoked");
    for (file, wrong) in [
        (&key, base64_key(1).as_str()),
        (&key, ""),
        (&revoked, "data_center.link_key_file"),
    ] {
        let right = std::fs::read_to_string(file).unwrap_or_default();
        replace_file(file, wrong);
        sites[WEST].advance(Duration::from_secs(3)).await;
        sites.kill(EAST);
        sites.spawn(EAST);
        sites
            .until_peer_where(EAST, WEST, "refused", |peer: &Value| {
                peer["cause"]["code"].is_string()
            })
            .await;
        sites[WEST].advance(Duration::from_secs(10)).await;
        assert!(!sites[EAST].status(0).await.to_string().contains("InSync"));
        replace_file(file, &right);
        sites
            .until_peer_where(EAST, WEST, "linked", |peer: &Value| peer["state"] == "InSync")
            .await;
    }
}
