//! The recovery key.

use super::{fails, manifest, succeeds};
use crate::common::{Place, ensure_node_program};

#[test]
#[ignore = "starts processes"]
fn recovery_key_and_a_backup_restore_a_cluster_whose_key_was_rotated() {
    ensure_node_program();
    let source = Place::with_example();
    let target = Place::empty();
    std::fs::write(target.file(), std::fs::read(source.file()).unwrap()).unwrap();
    let root = source.folder.path().display();
    let key = format!("--recovery-key-file {root}/recovery.key");
    succeeds(&source, "up chat.yaml --replicas 1 --detach");
    succeeds(&source, "backup chat --to backups/before");
    for _ in 0..2 {
        succeeds(&source, &format!("backup create-key {key}"));
    }
    fails(
        &source,
        "backup create-key --recovery-key-file other.key",
        5,
        "TIM-L211",
    );
    assert!(!source.folder.path().join("other.key").exists());
    succeeds(&source, "backup chat --to backups/first");
    succeeds(&source, "rotate storage-key --wait --yes");
    let taken = manifest(&source, "backup chat --to backups/second");
    succeeds(&source, "down");
    let ring = std::fs::read(source.folder.path().join(".tim/chat/keys/storage.key")).unwrap();
    std::fs::remove_dir_all(source.folder.path().join(".tim")).unwrap();

    let verify = |name: &str| format!("backup verify {root}/backups/{name} {key}");
    fails(&target, &verify("before"), 1, "TIM-L210");
    assert_eq!(manifest(&target, &verify("second")), taken);
    let recover = |place: &str, to: &str| format!("backup recover-keys {root}/{place} {key} --to {to}");
    succeeds(&target, &recover("backups", "new"));
    succeeds(&target, &recover("backups/first", "new"));
    assert_eq!(
        std::fs::read(target.folder.path().join("new/storage.key")).unwrap(),
        ring
    );
    succeeds(&target, &recover("backups/first", "old"));
    fails(&target, &recover("backups", "old"), 5, "TIM-L211");

    succeeds(&target, &format!("restore {root}/backups/second {key}"));
    let again = manifest(&target, "backup chat --to again");
    assert_eq!(again["recovery"]["fingerprint"], taken["recovery"]["fingerprint"]);
}
