//! Backups while history is being packed.

use super::*;
use crate::packing::{log_of, pack, say};
use crate::support::Pair;

on_every_engine!(snapshot_before_and_after_packing_restores_each_entry_once);

async fn snapshot_before_and_after_packing_restores_each_entry_once(engine: Engine) {
    let source = Databases::new(engine, 1).await;
    let store = source.found().await;
    let database = store.database(&database_name("d0")).unwrap();
    let pair = Pair::new("alice", "bob");
    pair.befriend(&database).await;
    say(&database, &pair, 6).await;
    assert_eq!(pack(&database).await, 7);
    say(&database, &pair, 6).await;
    let expected = log_of(&database, EPOCH, pair.id).await.unwrap();

    let (snapshot, settings) = backup::snapshot(&store).await.unwrap();
    assert_eq!(pack(&database).await, 6);
    let during = (read_all(snapshot).await, settings);
    for (backup, rows) in [(during, "7"), (dump(&store).await, "1")] {
        let target = Databases::new(Engine::Sqlite, 1).await;
        let restored = target.restore_all(&target.even(), &backup).await;
        let restored = restored.database(&database_name("d0")).unwrap();
        assert_eq!(log_of(&restored, EPOCH, pair.id).await.unwrap(), expected);
        assert_eq!(target.0[0].sql("SELECT COUNT(*) FROM tim_message").await, rows);
    }
    let (snapshot, _) = backup::snapshot(&store).await.unwrap();
    let checked = snapshot.views[0].check_conversations(&Default::default()).await;
    assert!(checked.unwrap().found.is_empty());
    snapshot.close().await;
}
