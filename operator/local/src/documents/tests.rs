use super::*;
use std::path::Path;

const CHAT: &str = "\
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 3
  databases:
  - name: d0
    dsnSecretRef: {name: chat-d0}
  - name: d1
    dsnSecretRef: {name: chat-d1}
";

fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
    let path = folder.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

fn source(files: Vec<PathBuf>) -> Source {
    Source {
        files,
        cluster: None,
        replicas: None,
    }
}

fn code(error: &SourceError) -> &'static str {
    match error {
        SourceError::Problems(problems) => problems.0[0].cause.code,
        SourceError::Refused(report) => report.cause().code,
        SourceError::Objects(_) => "objects",
    }
}

#[test]
fn several_documents_and_files_make_one_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let chat = write(folder.path(), "chat.yaml", CHAT);
    let others = write(
        folder.path(),
        "others.yaml",
        "apiVersion: v1\nkind: Secret\nmetadata: {name: chat-d0}\nstringData: {dsn: 'postgres://u:p@h/d'}\n---\n\
         apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: postgresql}\n",
    );
    let source = source(vec![others, chat]);
    let loaded = source.load().unwrap();
    assert_eq!(loaded.skipped.len(), 1);
    let store = ObjectStore::new(folder.path().join("objects"));
    let applied = loaded.apply(&store, &source).unwrap();
    assert!(applied.cluster.created);
    let secret: StoredSecret = store.get("chat-d0").unwrap().unwrap();
    assert_eq!(secret.data.unwrap()["dsn"].0, b"postgres://u:p@h/d");
}

#[test]
fn clusters_are_selected_by_their_unique_names() {
    let folder = tempfile::tempdir().unwrap();
    let none = write(
        folder.path(),
        "none.yaml",
        "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\n",
    );
    assert_eq!(code(&source(vec![none]).load().unwrap_err()), "TIM-L110");
    let two = write(
        folder.path(),
        "two.yaml",
        &format!(
            "{CHAT}---\n{}---\napiVersion: timcluster.io/v1alpha1\nkind: TimRepartition\nmetadata: {{name: m}}\n\
             spec: {{clusterRef: {{name: other}}, operation: {{merge: {{from: 524288}}}}}}\n",
            CHAT.replace("name: chat\n", "name: other\n")
        ),
    );
    let select = |name: Option<&str>| {
        let mut source = source(vec![two.clone()]);
        source.cluster = name.map(str::to_owned);
        source
            .load()
            .map(|loaded| (loaded.cluster.name_any(), loaded.repartitions.len()))
    };
    assert_eq!(select(None).unwrap(), ("chat".to_owned(), 0));
    assert_eq!(select(Some("other")).unwrap(), ("other".to_owned(), 1));
    let error = select(Some("third")).unwrap_err();
    assert_eq!(code(&error), "TIM-L110");
    assert!(error.to_string().contains("chat, other"), "{error}");
    let same = CHAT.replace("  name: chat\n", "  name: chat\n  namespace: a\n");
    let other = CHAT.replace("  name: chat\n", "  name: chat\n  namespace: b\n");
    let namesakes = write(folder.path(), "namesakes.yaml", &format!("{same}---\n{other}"));
    let error = source(vec![namesakes]).load().unwrap_err();
    assert_eq!(code(&error), "TIM-L121");
    assert!(error.to_string().contains("a/chat and b/chat"), "{error}");
}

#[test]
fn errors_report_file_line_and_suggestion() {
    let folder = tempfile::tempdir().unwrap();
    let path = write(
        folder.path(),
        "chat.yaml",
        &CHAT.replace("replicas: 3", "replica: 3"),
    );
    let error = source(vec![path]).load().unwrap_err();
    assert_eq!(code(&error), "TIM-C101");
    let text = error.to_string();
    assert!(
        text.contains("chat.yaml:6:") && text.contains("did you mean spec.replicas?"),
        "{text}"
    );
    let missing = source(vec![folder.path().join("missing.yaml")])
        .load()
        .unwrap_err();
    assert_eq!(code(&missing), "TIM-C103");
}

#[test]
fn cluster_id_is_immutable() {
    let folder = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder.path().join("objects"));
    let path = write(folder.path(), "chat.yaml", CHAT);
    let source = source(vec![path.clone()]);
    source.load().unwrap().apply(&store, &source).unwrap();
    std::fs::write(&path, CHAT.replace("spec:\n", "spec:\n  clusterId: other\n")).unwrap();
    let error = source.load().unwrap().apply(&store, &source).unwrap_err();
    assert_eq!(code(&error), "TIM-C104");
    let present: TimCluster = store.get("chat").unwrap().unwrap();
    assert_eq!(present.metadata.generation, Some(1), "left as it was");
}

#[test]
fn split_database_survives_manifest_that_omits_it() {
    let folder = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder.path().join("objects"));
    let source = source(vec![write(folder.path(), "chat.yaml", CHAT)]);
    source.load().unwrap().apply(&store, &source).unwrap();
    store
        .edit::<TimCluster, ObjectError>("chat", |cluster| {
            let database = Database {
                name: "d2".into(),
                ..cluster.spec.databases[0].clone()
            };
            add_split_database(cluster, database);
            Ok(())
        })
        .unwrap();
    for _ in 0..2 {
        let applied = source.load().unwrap().apply(&store, &source).unwrap();
        assert_eq!(applied.kept_databases, ["d2"]);
        assert!(
            applied.cluster.changes.is_empty(),
            "{:?}",
            applied.cluster.changes
        );
        assert_eq!(applied.cluster.object.spec.databases.len(), 3);
    }
}

#[test]
fn commanded_repartition_settings_survive_an_apply_until_the_manifest_changes_them() {
    let folder = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder.path().join("objects"));
    let manifest = format!(
        "{CHAT}---\napiVersion: timcluster.io/v1alpha1\nkind: TimRepartition\nmetadata: {{name: m}}\nspec:\n  \
         clusterRef: {{name: chat}}\n  operation: {{merge: {{from: 524288}}}}\n  throttle: {{rowsPerSecond: 10}}\n"
    );
    let apply = |text: &str| {
        let source = source(vec![write(folder.path(), "chat.yaml", text)]);
        source.load().unwrap().apply(&store, &source).unwrap();
        let spec = store.get::<TimRepartition>("m").unwrap().unwrap().spec;
        (
            spec.cancel,
            spec.throttle.map(|throttle| throttle.rows_per_second),
        )
    };
    assert_eq!(apply(&manifest), (false, Some(10)));
    let patch = serde_json::json!({"spec": {"cancel": true, "throttle": null}});
    store.patch::<TimRepartition>("m", &patch).unwrap();
    assert_eq!(apply(&manifest), (true, None));
    assert_eq!(
        apply(&manifest.replace("Second: 10", "Second: 20")),
        (true, Some(20))
    );
}

#[test]
fn replicas_flag_holds_until_manifest_count_changes() {
    let folder = tempfile::tempdir().unwrap();
    let path = write(folder.path(), "chat.yaml", CHAT);
    let source = Source {
        files: vec![path.clone()],
        cluster: None,
        replicas: Some(ReplicasOverride {
            wanted: 5,
            file: Some(3),
        }),
    };
    assert_eq!(source.load().unwrap().cluster.spec.replicas, 5);
    std::fs::write(&path, CHAT.replace("replicas: 3", "replicas: 4")).unwrap();
    assert_eq!(source.load().unwrap().cluster.spec.replicas, 4);
}

#[test]
fn scaled_size_stays_until_the_manifest_changes_that_field() {
    let folder = tempfile::tempdir().unwrap();
    let store = ObjectStore::new(folder.path().join("objects"));
    let apply = |text: &str, forces_replicas| {
        let source = source(vec![write(folder.path(), "chat.yaml", text)]);
        let mut loaded = source.load().unwrap();
        loaded.forces_replicas = forces_replicas;
        let spec = loaded.apply(&store, &source).unwrap().cluster.object.spec;
        let managed = spec.managed_databases.unwrap().count;
        (spec.replicas, managed, spec.databases.len())
    };
    let manifest = format!("{CHAT}  managedDatabases: {{count: 2}}\n");
    assert_eq!(apply(&manifest, false), (3, 2, 2));
    let first = serde_json::json!([{"name": "d0", "dsnSecretRef": {"name": "chat-d0"}}]);
    let spec = serde_json::json!({"replicas": 5, "managedDatabases": {"count": 4}, "databases": first});
    let patch = serde_json::json!({"spec": spec});
    store.patch::<TimCluster>("chat", &patch).unwrap();
    assert_eq!(apply(&manifest, false), (5, 4, 1));
    assert_eq!(apply(&manifest, true), (3, 4, 1));
    let manifest = manifest.replace("count: 2", "count: 3");
    assert_eq!(apply(&manifest, false), (3, 3, 1));
    assert_eq!(apply(&manifest.replace("d1", "d2"), false), (3, 3, 2));
}
