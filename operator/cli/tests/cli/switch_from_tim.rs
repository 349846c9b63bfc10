//! `tim bulk-import --tim-config` on data that a real tim wrote: `e2e/fixtures/upstream-tim`.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, WAIT_TIMEOUT, ensure_node_program};
use serde_json::Value;
use std::path::Path;
use tim_client::wire::{TimMessage, TimNodes};
use tim_client::{Client, Credentials, Event, Events, Options};
use tokio::runtime::Runtime;

fn copy_fixture(to: &Path) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../e2e/fixtures/upstream-tim/sqlite");
    std::fs::copy(fixture.join("tim.json"), to.join("tim.json")).unwrap();
    for name in ["low", "high"] {
        let dump = std::fs::read_to_string(fixture.join(format!("{name}.sql"))).unwrap();
        let database = rusqlite::Connection::open(to.join(format!("{name}.db"))).unwrap();
        database.execute_batch(&format!("BEGIN; {dump} COMMIT;")).unwrap();
    }
}

/// Changes the rows as tim does when relations end. None of them leaves a message or a notice.
fn end_relations(directory: &Path) {
    // The friendship of grace and heidi, alice in the lobby, and one of the blocks of dave and erin.
    let low = "DELETE FROM timrelate WHERE id IN (2, 8);
        UPDATE timrelate SET status = 2 WHERE id = 3;
        DELETE FROM timroster WHERE id = 6;
        DELETE FROM timmucroster WHERE id IN (2, 4, 5);";
    // alice's block of dave, and the room Orders, which is closed after its member has left.
    let high = "DELETE FROM timrelate WHERE id IN (1, 10);
        UPDATE timgroup SET status = 2 WHERE id = 3;
        DELETE FROM timroster WHERE id = 4;
        DELETE FROM timmucroster WHERE id IN (10, 16, 17);";
    for (name, sql) in [("low.db", low), ("high.db", high)] {
        let database = rusqlite::Connection::open(directory.join(name)).unwrap();
        database.execute_batch(sql).unwrap();
    }
}

fn wait<T>(runtime: &Runtime, work: impl Future<Output = T>) -> T {
    let work = Box::pin(work);
    let limited = async { tokio::time::timeout(WAIT_TIMEOUT, work).await };
    runtime.block_on(limited).unwrap()
}

async fn log_in(url: &str, name: &str, domain: &str) -> (Client, Events) {
    let credentials = Credentials::password(name, &format!("{name}-secret"), domain);
    Client::connect(Options::new(url.parse().unwrap(), credentials))
        .await
        .unwrap()
}

fn texts(messages: &[TimMessage]) -> Vec<String> {
    messages
        .iter()
        .filter_map(|message| message.data_string.clone())
        .collect()
}

async fn offline(client: &Client, events: &mut Events) -> Vec<String> {
    client.request_offline().await.unwrap();
    let mut all = Vec::new();
    loop {
        match events.next().await.unwrap() {
            Event::OfflineEnd => break,
            event => all.extend(texts(event.messages())),
        }
    }
    all.sort();
    all
}

async fn nodes(events: &mut Events) -> TimNodes {
    loop {
        if let Event::Nodes(nodes) = events.next().await.unwrap() {
            return nodes;
        }
    }
}

async fn check(url: &str) {
    let (alice, mut events) = log_in(url, "alice", "").await;
    assert_eq!(offline(&alice, &mut events).await, [""; 0]);
    // The IDs that tim gave the two rooms.
    let team = "3XMJsv9mswy";
    let lobby = "RJ137VDCFK9";
    alice.request_rooms().await.unwrap();
    assert_eq!(nodes(&mut events).await.nodelist.unwrap(), [team]);
    let (bob, mut events) = log_in(url, "bob", "").await;
    let unread = ["are you there?", "call me", "meeting at ten"];
    assert_eq!(offline(&bob, &mut events).await, unread);

    bob.request_roster().await.unwrap();
    assert_eq!(nodes(&mut events).await.nodelist.unwrap(), [alice.node()]);
    let history = bob.history(alice.node(), None, 50).await.unwrap();
    let direct = [
        "call me",
        "are you there?",
        "with fields",
        "你好，世界 👋",
        "hello",
    ];
    assert_eq!(texts(&history), direct);
    // The time at which tim stored it.
    assert_eq!(history.last().unwrap().timestamp, Some(1_798_617_396_837_688_788));

    bob.request_rooms().await.unwrap();
    let mut rooms = nodes(&mut events).await.nodelist.unwrap();
    rooms.sort();
    assert_eq!(rooms, [team, lobby]);
    bob.request_room_info(&[team]).await.unwrap();
    let details = nodes(&mut events).await.roommap.unwrap().remove(team).unwrap();
    assert_eq!(details.founder.unwrap(), alice.node());
    assert_eq!(details.managers.unwrap(), [bob.node()]);
    let history = bob.room_history(team, None, 50).await.unwrap();
    assert_eq!(texts(&history), ["meeting at ten", "spam", "welcome"]);
    bob.send_text(alice.node(), "after the switch").await.unwrap();

    let (frank, mut events) = log_in(url, "frank", "shop").await;
    frank.request_roster().await.unwrap();
    let friends = nodes(&mut events).await.nodelist.unwrap();
    let history = frank.history(&friends[0], None, 50).await.unwrap();
    assert_eq!(texts(&history), ["your order has shipped"]);
}

/// Messages that tim has deleted are reported, and stay.
fn check_revoked(place: &Place, import: &[&str]) {
    let database = rusqlite::Connection::open(place.folder.path().join("low.db")).unwrap();
    database
        .execute_batch("DELETE FROM timmessage WHERE id = 1")
        .unwrap();
    let output = place.run(&[import, &["--output", "json"][..]].concat());
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(3), "{document:#}");
    assert_eq!(
        [&document["surplus"], &document["problemCount"]],
        [1, 1],
        "{document:#}"
    );
}

#[test]
#[ignore = "starts processes"]
fn users_of_a_real_tim_keep_their_passwords_friends_rooms_and_history() {
    ensure_node_program();
    let place = Place::with_example();
    copy_fixture(place.folder.path());
    let settings = "      accounts: {salt: fixture salt, mask_seed: fixture seed}\n";
    place.edit("    inline:\n", &format!("    inline:\n{settings}"));
    let succeeds = |arguments: &[&str]| {
        let output = place.run(arguments);
        assert!(output.status.success(), "{output:?}\n{}", place.logs());
        String::from_utf8(output.stdout).unwrap()
    };
    succeeds(&["up", "chat.yaml", "--detach", "--replicas", "1"]);
    let import = ["bulk-import", "--tim-config", "tim.json", "--domain", "bank"];
    // The repeat must add nothing.
    for _ in 0..2 {
        succeeds(&import);
    }
    let compare = [&import[..], &["--compare", "--output", "json"][..]].concat();
    succeeds(&compare);

    let url = succeeds(&["url", "--output", "name"]);
    let url = url.trim();
    let runtime = Runtime::new().unwrap();
    let (ivan, _ivan_events) = wait(&runtime, log_in(url, "ivan", ""));
    let (grace, mut events) = wait(&runtime, log_in(url, "grace", "bank"));
    wait(&runtime, async {
        ivan.add_friend(grace.node(), "").await.unwrap();
        grace.add_friend(ivan.node(), "").await.unwrap();
        while !events.next().await.unwrap().is_friendship() {}
    });

    end_relations(place.folder.path());
    let output = place.run(&compare);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let counts = &document["comparison"];
    assert_eq!(counts["friendship"]["different"], 3, "{document:#}");
    assert_eq!(counts["friendship"]["kept"], 1, "{document:#}");
    assert_eq!(counts["member"]["different"], 2, "{document:#}");
    // It ends with a comparison.
    succeeds(&import);
    let friends = wait(&runtime, async {
        grace.request_roster().await.unwrap();
        nodes(&mut events).await.nodelist.unwrap()
    });
    assert_eq!(friends, [ivan.node()]);

    check_revoked(&place, &import);
    wait(&runtime, check(url));
    assert_eq!(place.exit_code(&["down"]), 0);
}
