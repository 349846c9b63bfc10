//! A restore into an attachment store that its cluster does not own.

use super::{Site, code, place};
use tim_blobs::{Blobs, Owner};
use tim_core::id::MessageKey;
use tim_store::attachment::object_name;
use tim_store::identity;

#[tokio::test]
async fn restore_writes_no_file_to_another_clusters_store() {
    let source = Site::new("old", 1);
    let place = place(&source.directory.path().join("backup"));
    source
        .back_up(&source.fill(&[100, 200]).await, &place)
        .await
        .unwrap();
    let files = &source.cluster.attachments;
    let deleted = files.directory.join(object_name(MessageKey([1; 16])));
    std::fs::remove_file(&deleted).unwrap();
    // The first store has no record, as one of 0.8.0.
    for (owner, is_original) in [
        (None, true),
        (Some(("old", false)), true),
        (Some(("old", true)), false),
        (Some(("other", false)), false),
    ] {
        if let Some((cluster, is_copy)) = owner {
            let owner = Owner {
                identity: 1,
                is_copy,
                cluster: cluster.to_owned(),
            };
            Blobs::open(files).unwrap().transfer(&owner).await.unwrap();
        }
        let mut target = Site::new("new", 2);
        target.cluster.attachments = files.clone();
        let restored = target.restore(&place).await;
        assert!(!deleted.exists(), "{owner:?}");
        if is_original {
            restored.unwrap();
            let database = target.database(&target.open().await);
            let own = identity::find(&database).await.unwrap().unwrap();
            assert_eq!((own.is_copy, own.missing_files), (true, 1));
        } else {
            assert_eq!(code(restored), "TIM-S227");
            target.cluster.attachments.directory = target.directory.path().join("files");
            target.restore(&place).await.unwrap();
            target.check(&[Some(100), Some(200)]).await;
        }
    }
}
