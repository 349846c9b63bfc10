//! From a source's rows to its batches, without a node.

use super::checkpoint::Checkpoint;
use super::input::Items;
use super::line::{Kind, Line};
use super::load::Chunk;
use super::names::Names;
use super::sender::held_after;
use super::spool::Spool;
use super::window::{BATCH_WEIGHT_MAX, Window};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use serde_json::{Value, json};
use tim_import_format::{BatchResult, Id, Lines, LookupResult, Outcome};

/// Sorts rows for a cluster in which names are IDs.
async fn windows(rows: &[Value]) -> Vec<Window> {
    let text: String = rows.iter().map(|row| format!("{row}\n")).collect();
    let mut items: Items = Box::new(Lines::new(Box::new(std::io::Cursor::new(text))));
    let records = Chunk::read(&mut items, 0, 0).unwrap().records;
    let spool = Spool::new().unwrap();
    let mut names = Names::default();
    let resolve = |ids: &[Id]| Vec::from_iter(ids.iter().map(|id| id.to_string().replace('"', "")));
    for lookup in names.lookups(records.iter().map(|read| &read.record)) {
        let result = LookupResult {
            accounts: resolve(&lookup.accounts),
            rooms: resolve(&lookup.rooms),
            ..LookupResult::default()
        };
        names.learn(lookup, result);
    }
    spool.add(records, &names).await.unwrap();
    assert_eq!(spool.sort().await.unwrap(), rows.len() as u64);
    let mut all = Vec::new();
    let mut window = Window::read(&spool, 0).await.unwrap();
    while let Some(end) = window.end() {
        all.push(std::mem::replace(
            &mut window,
            Window::read(&spool, end).await.unwrap(),
        ));
    }
    all
}

fn lines(windows: &[Window]) -> impl Iterator<Item = &Line> {
    windows.iter().flat_map(|window| window.batches.iter().flatten())
}

/// Returns 30 messages in each of three conversations, with ties and mixed spellings. Their files fill a
/// batch after 20.
fn history() -> Vec<Value> {
    let message = |id: i64| {
        let name = json!({"name": "a"});
        let peer = json!(format!("p{}", id % 3));
        let (from, to) = if id % 2 == 0 {
            (name, peer)
        } else {
            (peer, json!("a"))
        };
        json!({"type": "message", "id": id, "from": from, "to": to, "sentAt": 1_600_000_000_000 + id / 9, "file": {"path": "f"}})
    };
    (0..90).map(message).collect()
}

#[tokio::test]
async fn any_order_of_rows_gives_the_same_batches() {
    let mut rows = history();
    rows.extend([
        json!({"type": "read", "account": "a", "peer": "p0"}),
        json!({"type": "member", "room": "r", "account": "p0"}),
        json!({"type": "room", "room": {"name": "r"}, "founder": "a"}),
        json!({"type": "block", "account": "a", "peer": "p0"}),
        json!({"type": "friendship", "account": "p0", "peer": "a"}),
        json!({"type": "account", "account": "a"}),
    ]);
    let expected = windows(&rows).await;
    assert!(lines(&expected).is_sorted_by_key(|line| line.kind));
    let ids = Vec::from_iter(lines(&expected).filter_map(|line| line.message()?.id.parse::<u8>().ok()));
    assert!(
        ids.len() == 90 && ids.is_sorted_by_key(|id| (id % 3, *id)),
        "{ids:?}"
    );
    let (one, other) = expected[3].lanes();
    assert!(
        one.iter()
            .flatten()
            .all(|line| line.subject < other[0][0].subject)
    );
    for seed in 0..20 {
        rows.shuffle(&mut StdRng::seed_from_u64(seed));
        let found = windows(&rows).await;
        assert!(
            lines(&found)
                .zip(lines(&expected))
                .all(|(one, other)| one.bytes == other.bytes),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn records_of_one_member_share_a_batch() {
    let member = |row: usize| json!({"type": "member", "room": "r", "account": row / 3});
    let found = windows(&Vec::from_iter((0..(BATCH_WEIGHT_MAX / 3 + 2) * 3).map(member))).await;
    assert_eq!(
        Vec::from_iter(found[0].batches.iter().map(|batch| batch.len() % 3)),
        [0, 0]
    );
}

#[tokio::test]
async fn contradicting_rows_name_each_other() {
    let message = |from: &str, to: &str| json!({"type": "message", "id": 1, "from": from, "to": to, "sentAt": 1_600_000_000_000_i64});
    let found = windows(&[
        json!({"type": "account", "account": "kim", "passwordHash": "one"}),
        json!({"type": "account", "account": "kim", "profile": {"nickname": "Kim"}}),
        json!({"type": "account", "account": {"name": "kim"}, "passwordHash": "other"}),
        message("a", "b"),
        message("a", "b"),
        message("b", "a"),
        message("a", "c"),
    ])
    .await;
    let conflicts =
        lines(&found).filter_map(|line| Some((line.place.number, line.conflict.as_ref()?.number)));
    assert_eq!(Vec::from_iter(conflicts), [(1, 3), (3, 1), (6, 4)]);
    assert_eq!(
        held_after(None, &found[1].batches[1], &[]).as_deref(),
        Some("a|b")
    );
}

#[tokio::test]
async fn refused_message_holds_only_its_conversation() {
    let batches = windows(&history()).await.remove(0).batches;
    assert_eq!(
        (batches[0][0].kind, held_after(None, &batches[0], &[])),
        (Kind::Message, None)
    );
    let held = held_after(None, &batches[0], &[3]);
    assert_eq!(held.as_ref(), Some(&batches[1][0].subject));
    assert_eq!(held_after(held.clone(), &batches[1][..5], &[]), held);
    assert_eq!(held_after(held, &batches[1], &[1]), None);
}

#[tokio::test]
async fn checkpoint_has_only_complete_and_unchanged_batches() {
    let directory = tempfile::tempdir().unwrap();
    let batches = windows(&history()).await.remove(0).batches;
    let path = directory.path().join("checkpoint");
    let open = || Checkpoint::open(path.clone()).unwrap();
    let result = |outcome| BatchResult {
        outcomes: vec![Outcome::Created, outcome],
        ..BatchResult::default()
    };
    std::fs::write(&path, "torn").unwrap();
    open().add(&batches[0], &result(Outcome::Unchanged));
    open().add(&batches[1], &result(Outcome::Refused));
    let resumed = open();
    assert!(resumed.has(&batches[0]) && !resumed.has(&batches[0][1..]) && !resumed.has(&batches[1]));
    resumed.remove();
    assert!(!open().has(&batches[0]));
}
