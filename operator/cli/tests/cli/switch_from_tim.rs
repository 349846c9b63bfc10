//! `tim bulk-import --tim-config` on data that a real tim wrote: `e2e/fixtures/upstream-tim`.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{PATIENCE, Place, ensure_node_program};
use std::path::Path;
use tim_client::wire::{TimMessage, TimNodes};
use tim_client::{Client, Credentials, Event, Events, Options};

fn copy_fixture(to: &Path) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../e2e/fixtures/upstream-tim/sqlite");
    std::fs::copy(fixture.join("tim.json"), to.join("tim.json")).unwrap();
    for name in ["low", "high"] {
        let dump = std::fs::read_to_string(fixture.join(format!("{name}.sql"))).unwrap();
        let database = rusqlite::Connection::open(to.join(format!("{name}.db"))).unwrap();
        database.execute_batch(&format!("BEGIN; {dump} COMMIT;")).unwrap();
    }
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

    // The IDs that tim gave the two rooms.
    let (team, lobby) = ("3XMJsv9mswy", "RJ137VDCFK9");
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
    succeeds(&[&import[..], &["--compare"][..]].concat());

    let url = succeeds(&["url", "--output", "name"]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let checked = async { tokio::time::timeout(PATIENCE, Box::pin(check(url.trim()))).await };
    runtime.block_on(checked).unwrap();
    assert_eq!(place.exit_code(&["down"]), 0);
}
