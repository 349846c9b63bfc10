//! The selection of a backup for a restore that names only a cluster.

use super::{Site, code, place};

#[tokio::test]
async fn newest_whole_backup_of_a_single_origin_is_selected() {
    let source = Site::new("old", 1);
    let store = source.fill(&[100]).await;
    let root = source.directory.path().join("backups");
    std::fs::create_dir(&root).unwrap();
    let select = async |path: &str| {
        let found = tim_backup::newest(&place(&root.join(path))).await;
        found.map(|place| place.to_string())
    };
    assert_eq!(code(select("").await), "TIM-S159");

    // The names sort against the times.
    for name in ["0a/c", "0a/b", "0a/a"] {
        source.back_up(&store, &place(&root.join(name))).await.unwrap();
    }
    assert!(select("").await.unwrap().ends_with("0a/a"));
    std::fs::write(root.join("0a/a/manifest.jsonl"), "damaged").unwrap();
    assert!(select("").await.unwrap().ends_with("0a/b"));

    source.back_up(&store, &place(&root.join("0b/d"))).await.unwrap();
    let refusal = select("").await.unwrap_err();
    assert_eq!(refusal.cause().code, "TIM-S260");
    assert!(
        refusal.observed().ends_with("0b (newest: d), 0a (newest: b)"),
        "{refusal}"
    );
    assert!(select("0a").await.unwrap().ends_with("0a/b"));
}
