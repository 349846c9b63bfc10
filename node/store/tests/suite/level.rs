//! The feature level in the databases, and rows that a newer version wrote.

use tim_core::border::account::Provenance;
use tim_core::conversation::{ConversationOutcome, Operation, Refusal, SentMessages, Verdict};
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::{Epoch, Mid, Seq};
use tim_core::placement;
use tim_store::{
    Account, Database, Deletion, EntriesAfter, HistoryQuery, Retry, StoreError, account, erase, history,
    level, load, migration, probe,
};

use crate::repartition::{HALF, Split};
use crate::support::{
    EPOCH, Engine, Fresh, NOW_NS, Pair, account, append_one, database_name, on_every_engine, state_of,
    submission,
};

on_every_engine!(
    level_changes_only_from_the_expected_value_and_never_falls,
    new_database_starts_at_the_floor,
    database_that_requires_a_higher_level_is_refused,
    newer_entries_are_skipped_and_left_intact,
    newer_account_is_an_error_and_is_not_overwritten,
);

fn stored(active: u8, required: u8) -> StoredLevel {
    StoredLevel {
        active: FeatureLevel(active),
        required: FeatureLevel(required),
    }
}

async fn column(fresh: &Fresh) -> String {
    fresh.sum("schema_minimum", "tim_binding").await
}

/// Returns an SQL expression for an encrypted column with its version replaced.
fn with_version(engine: Engine, column: &str, version: u8) -> String {
    match engine {
        Engine::Sqlite => format!("unhex('{version:02x}' || substr(hex({column}), 3))"),
        Engine::Postgres => format!("set_byte({column}, 0, {version})"),
        Engine::MariaDb => format!("CONCAT(X'{version:02x}', SUBSTRING({column}, 2))"),
    }
}

/// Counts the entries that were written at a level.
async fn entries_at(fresh: &Fresh, level: u8) -> String {
    let sealed = with_version(fresh.engine, "sealed", level);
    fresh
        .sql(&format!(
            "SELECT COUNT(*) FROM tim_message WHERE sealed = {sealed}"
        ))
        .await
}

async fn level_changes_only_from_the_expected_value_and_never_falls(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let leader = fresh.node().await;
    let follower = fresh.node().await;
    fresh.sql("UPDATE tim_binding SET schema_minimum = 1").await;
    let replace = async |expected, wanted| level::replace(&leader, expected, wanted).await.unwrap();
    assert!(replace(stored(1, 1), stored(1, 7)).await);
    // Nodes that predate feature levels refuse any value above their schema version.
    assert_eq!(column(&fresh).await, "7001001");
    assert!(replace(stored(1, 7), stored(1, 1)).await);
    assert!(
        !replace(stored(1, 7), stored(7, 7)).await,
        "the raise was withdrawn"
    );
    assert_eq!(column(&fresh).await, "1");
    probe::run(&follower).await.unwrap();
    assert_eq!(level::stored(&follower), Some(stored(1, 1)));

    assert!(replace(stored(1, 1), stored(7, 7)).await);
    assert!(!replace(stored(7, 7), stored(1, 1)).await);
    assert_eq!(column(&fresh).await, "7007001");
    probe::run(&follower).await.unwrap();
    assert_eq!(level::stored(&follower), Some(stored(7, 7)));
}

async fn new_database_starts_at_the_floor(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    assert_eq!(column(&fresh).await, "7007001");
    Pair::new("alice", "bob").befriend(&database).await;
    assert_eq!(entries_at(&fresh, 7).await, "2");
}

async fn database_that_requires_a_higher_level_is_refused(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let running = fresh.node().await;
    fresh
        .sql("UPDATE tim_binding SET schema_minimum = 200001001")
        .await;
    for result in [
        migration::prepare(&fresh.raw_node().1).await,
        probe::run(&running).await,
    ] {
        let error = result.unwrap_err();
        assert!(
            error.to_string().contains("requires feature level 200"),
            "{error}"
        );
        assert_eq!(
            (error.cause().code, error.retry()),
            ("TIM-S106", Retry::AfterRemedy)
        );
    }
}

/// Returns the body of each entry, or `-` for one that the recipient is not shown.
async fn bodies(database: &Database, pair: &Pair, epoch: Epoch) -> Vec<String> {
    let query = EntriesAfter {
        conversation: pair.id,
        epoch,
        after: Seq(0),
        limit: 100,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(database, query).await.unwrap();
    let bodies = entries.iter().map(|entry| {
        if entry.kind.has_content() {
            String::from_utf8_lossy(&entry.body).into_owned()
        } else {
            "-".to_owned()
        }
    });
    bodies.collect()
}

async fn newer_entries_are_skipped_and_left_intact(engine: Engine) {
    let split = Split::new(engine, engine).await;
    let store = split.node().await;
    let database = store.database(&database_name("d0")).unwrap();
    let mut pairs = (0..).map(|number| Pair::new("alice", &format!("bob{number}")));
    let pair = pairs.find(|pair| placement::slot(&pair.id.0) >= HALF).unwrap();
    pair.befriend(&database).await;
    let messages = ["three", "four", "five", "six", "seven"].map(|text| pair.message(text.as_bytes()));
    append_one(&database, pair.batch(2, messages.to_vec())).await;
    let plant = async |fresh: &Fresh, kind: i16, version: u8| {
        let sealed = with_version(engine, "sealed", version);
        fresh
            .sql(&format!("UPDATE tim_message SET kind = {kind} WHERE seq = 4"))
            .await;
        fresh
            .sql(&format!("UPDATE tim_message SET sealed = {sealed} WHERE seq = 6"))
            .await;
    };
    plant(&split.source, 999, 200).await;

    let skipping = ["hello", "hello", "three", "-", "five", "-", "seven"];
    assert_eq!(bodies(&database, &pair, EPOCH).await, skipping);
    assert_eq!(store.skipped_entries(), 2);
    let query = HistoryQuery {
        conversation: pair.id,
        epoch: EPOCH,
        up_to: None,
        not_after_ns: None,
        limit: 3,
        max_bytes: usize::MAX,
    };
    let page = history::page(&database, query).await.unwrap();
    assert_eq!(
        page.iter().map(|entry| entry.seq.0).collect::<Vec<_>>(),
        [7, 5, 3]
    );

    let revoke = |seq| submission(&pair, &pair.one, &pair.other, Operation::Revoke(Mid(seq)), b"");
    let version = state_of(&database, &pair).await.version.0;
    let outcome = append_one(&database, pair.batch(version, vec![revoke(4), revoke(6)])).await;
    let ConversationOutcome::Done { verdicts, .. } = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!(verdicts, [Refusal::NoSuchMessage; 2].map(Verdict::Refuse));
    let deletion = Deletion {
        account: pair.other.clone(),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let erased = erase::entries(&database, EPOCH, &pair.id, &deletion, Seq(0)).await;
    assert_eq!(erased.unwrap_err().cause().code, "TIM-S120");

    split.copied(&store).await;
    assert!(split.is_equal(&store).await);
    split.finish(&store).await;
    let target = store.database(&database_name("d1")).unwrap();
    assert_eq!(bodies(&target, &pair, Epoch(2)).await, skipping);
    plant(&split.target, 1, FeatureLevel::FLOOR.0).await;
    assert_eq!(
        bodies(&target, &pair, Epoch(2)).await[2..],
        ["three", "four", "five", "six", "seven"]
    );
}

async fn newer_account_is_an_error_and_is_not_overwritten(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = fresh.node().await;
    let alice = Account {
        id: account("alice"),
        password_hash: "hash".to_owned(),
        created_ns: NOW_NS,
        profile: b"profile".to_vec(),
        revoked_ms: 0,
        provenance: Provenance::Unknown,
        name: None,
        domain: None,
    };
    account::create(&database, EPOCH, &alice).await.unwrap();
    let set_version = async |version| {
        let profile = with_version(engine, "profile", version);
        fresh
            .sql(&format!("UPDATE tim_account SET profile = {profile}"))
            .await;
    };
    set_version(200).await;
    let clear = |account: &mut Account| {
        account.profile.clear();
        true
    };
    let error = account::change(&database, EPOCH, &alice.id, &clear)
        .await
        .unwrap_err();
    assert!(
        matches!(error, StoreError::RowTooNew { value: 200, .. }),
        "{error}"
    );
    set_version(FeatureLevel::FLOOR.0).await;
    assert_eq!(
        account::find(&database, EPOCH, &alice.id).await.unwrap(),
        Some(alice)
    );
}
