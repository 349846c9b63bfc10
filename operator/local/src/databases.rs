//! Resolves the databases of a local cluster.

use crate::directory::{ClusterDirectory, FOLDER};
use crate::file::{
    FileError, Readers, create_folder, read_optional, remove_file, write_atomically, write_if_changed,
};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tim_crds::TimCluster;
use tim_plan::databases::{Usage, parse_list, render_list};
use tim_plan::names::ONLY_DATABASE;
use tim_plan::observed::Dsn;

/// A DSN that asks for a file in the cluster's directory.
const OWN_FILE: &[u8] = b"sqlite:";

/// A database and its location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseLocation {
    pub name: String,
    pub location: Location,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// A SQLite file in the cluster's directory.
    File(PathBuf),
    /// A DSN from a Secret. Only its scheme is ever displayed.
    Elsewhere {
        /// `postgres`, `mysql`, …
        scheme: String,
    },
    /// The Secret exists but lacks the key.
    KeyMissing,
    /// No manifest has defined the Secret.
    SecretMissing,
}

impl DatabaseLocation {
    /// Returns the engine's display name, or `unknown`.
    pub fn kind(&self) -> &'static str {
        self.known_kind().unwrap_or("unknown")
    }

    /// Returns the engine's display name, or `None` if the DSN is missing or has an unknown scheme.
    pub fn known_kind(&self) -> Option<&'static str> {
        match &self.location {
            Location::File(_) => Some("SQLite"),
            Location::KeyMissing | Location::SecretMissing => None,
            Location::Elsewhere { scheme } => match scheme.as_str() {
                "sqlite" => Some("SQLite"),
                "postgres" | "postgresql" => Some("PostgreSQL"),
                "mysql" => Some("MySQL"),
                "mariadb" => Some("MariaDB"),
                _ => None,
            },
        }
    }

    fn dsn(&self) -> Dsn {
        match &self.location {
            Location::File(_) => Dsn::Found {
                scheme: "sqlite".into(),
            },
            Location::Elsewhere { scheme } => Dsn::Found {
                scheme: scheme.clone(),
            },
            Location::KeyMissing => Dsn::KeyMissing,
            Location::SecretMissing => Dsn::SecretMissing,
        }
    }
}

/// Converts the databases to the planner's form.
pub fn as_observed(places: &[DatabaseLocation]) -> BTreeMap<String, Dsn> {
    places
        .iter()
        .map(|place| (place.name.clone(), place.dsn()))
        .collect()
}

/// Returns the cluster's databases in spec order.
///
/// # Errors
/// A Secret cannot be read.
pub fn places(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<Vec<DatabaseLocation>, ObjectError> {
    Ok(resolve(store, directory, cluster)?
        .into_iter()
        .map(|(place, _)| place)
        .collect())
}

/// Writes the list of databases and the DSN files, which running nodes reload. Returns the databases of the
/// spec, followed by the retained ones. SQLite files are never deleted.
///
/// # Errors
/// A Secret cannot be read, or a file not written.
pub fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    usage: &Usage<'_>,
) -> Result<Vec<DatabaseLocation>, ObjectError> {
    let previous = parse_list(&read_optional(&directory.database_list())?.unwrap_or_default());
    let list = usage.list(&previous);
    let mut resolved = resolve(store, directory, usage.cluster)?;
    for name in &list {
        if !resolved.iter().any(|(place, _)| place.name == *name) {
            resolved.push(retained(directory, name)?);
        }
    }
    create_folder(&directory.data())?;
    for (place, dsn) in &resolved {
        let path = directory.dsn().join(&place.name);
        match dsn {
            Some(dsn) => drop(write_if_changed(&path, dsn, Readers::Owner)?),
            None => remove_file(&path)?,
        }
    }
    for name in list.iter().chain(&previous) {
        let path = directory.dsn().join(tim_config::commit_loss_file(name));
        let mut declared = usage.cluster.spec.databases.iter();
        match declared.find(|database| database.name == *name) {
            Some(database) if database.accept_commit_loss => {
                write_if_changed(&path, b"true", Readers::Owner)?;
            }
            // A retained database keeps its last setting.
            None if list.contains(name) => {}
            _ => remove_file(&path)?,
        }
    }
    let text = render_list(usage.cluster, &list);
    write_if_changed(&directory.database_list(), text.as_bytes(), Readers::Everyone)?;
    for name in previous.iter().filter(|name| !list.contains(name)) {
        remove_file(&directory.dsn().join(name))?;
    }
    Ok(resolved.into_iter().map(|(place, _)| place).collect())
}

/// Creates an empty database in the place of a missing file, for a refill. A write-ahead log that was left
/// behind gets the suffix `.lost`, because SQLite would delete it with the missing file's last commits.
///
/// # Errors
/// The directory cannot be written.
pub fn replace_missing_file(file: &Path) -> Result<(), FileError> {
    if file.exists() {
        return Ok(());
    }
    let log = file.with_extension("db-wal");
    if log.exists() {
        std::fs::rename(&log, file.with_extension("db-wal.lost")).map_err(FileError::at(&log))?;
    }
    remove_file(&file.with_extension("db-shm"))?;
    write_atomically(file, b"", Readers::Owner)
}

/// Returns a database that was removed from the spec, with its last DSN.
fn retained(directory: &ClusterDirectory, name: &str) -> Result<Resolved, ObjectError> {
    let dsn = read_optional(&directory.dsn().join(name))?;
    let cluster = directory.root().file_name().unwrap_or_default().display();
    let file = format!("/{FOLDER}/{cluster}/data/{name}.db");
    let location = match &dsn {
        // The path is absolute, and `.tim` may have been moved.
        Some(dsn) if dsn.ends_with(file.as_bytes()) => return in_file(directory, name),
        Some(dsn) => Location::Elsewhere {
            scheme: scheme_of(dsn),
        },
        None => Location::KeyMissing,
    };
    let name = name.to_owned();
    Ok((DatabaseLocation { name, location }, dsn))
}

/// A database and its DSN, if there is one.
type Resolved = (DatabaseLocation, Option<Vec<u8>>);

fn resolve(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<Vec<Resolved>, ObjectError> {
    if cluster.spec.databases.is_empty() {
        return Ok(vec![in_file(directory, ONLY_DATABASE)?]);
    }
    let databases = cluster.spec.databases.iter();
    databases
        .map(|database| {
            let reference = &database.dsn_secret_ref;
            let Some(secret) = store.get::<Secret>(&reference.name)? else {
                if needs_no_secret(directory, cluster, &database.name) {
                    return declared_file(directory, cluster, &database.name);
                }
                let name = database.name.clone();
                let location = Location::SecretMissing;
                return Ok((DatabaseLocation { name, location }, None));
            };
            let dsn = secret
                .data
                .and_then(|mut data| data.remove(&reference.key))
                .map(|value| value.0);
            if dsn.as_deref().is_some_and(|dsn| dsn.trim_ascii() == OWN_FILE) {
                return in_file(directory, &database.name);
            }
            let location = match dsn.as_deref().map(scheme_of) {
                None => Location::KeyMissing,
                Some(scheme) => Location::Elsewhere { scheme },
            };
            Ok((
                DatabaseLocation {
                    name: database.name.clone(),
                    location,
                },
                dsn,
            ))
        })
        .collect()
}

/// Returns whether a database is managed, was added by a command, or has a file already. For any other, a
/// missing Secret may be a misspelt name.
fn needs_no_secret(directory: &ClusterDirectory, cluster: &TimCluster, name: &str) -> bool {
    let is_managed = cluster.spec.managed_databases.is_some() && tim_plan::managed::number(name).is_some();
    let is_added = crate::documents::split_databases(cluster)
        .iter()
        .any(|added| added == name);
    is_managed || is_added || directory.data().join(format!("{name}.db")).exists()
}

/// A managed database whose file is missing gets no DSN, because a node would create an empty file.
fn declared_file(
    directory: &ClusterDirectory,
    cluster: &TimCluster,
    name: &str,
) -> Result<Resolved, ObjectError> {
    let (place, dsn) = in_file(directory, name)?;
    let mut managed = cluster.status.iter().flat_map(|status| &status.databases);
    let is_missing = matches!(&place.location, Location::File(path) if !path.exists());
    let is_lost = is_missing && managed.any(|database| database.name == name);
    Ok((place, dsn.filter(|_| !is_lost)))
}

fn in_file(directory: &ClusterDirectory, name: &str) -> Result<Resolved, ObjectError> {
    let path = directory.data().join(format!("{name}.db"));
    let absolute = std::path::absolute(&path).map_err(FileError::at(&path))?;
    let dsn = format!("sqlite://{}", absolute.display());
    Ok((
        DatabaseLocation {
            name: name.to_owned(),
            location: Location::File(path),
        },
        Some(dsn.into_bytes()),
    ))
}

/// Returns the text before the first colon, the only part of a DSN that may be displayed.
fn scheme_of(dsn: &[u8]) -> String {
    let end = dsn.iter().position(|byte| *byte == b':').unwrap_or(0);
    String::from_utf8_lossy(&dsn[..end]).trim().to_owned()
}

/// The additional configuration from `spec.config.secretRefs`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExtraConfiguration {
    /// The content hash by `NAME/KEY`, or `None` if the Secret or key is missing.
    pub hashes: BTreeMap<String, Option<String>>,
    /// The files that nodes read after node.toml, in order.
    pub files: Vec<PathBuf>,
}

/// Writes the content of `spec.config.secretRefs` to files.
///
/// # Errors
/// A Secret cannot be read, or a file cannot be written.
pub fn write_config_secrets(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<ExtraConfiguration, ObjectError> {
    let mut further = ExtraConfiguration::default();
    for (index, reference) in cluster.spec.config.secret_refs.iter().enumerate() {
        let secret = store.get::<Secret>(&reference.name)?;
        let content = secret
            .and_then(|secret| secret.data?.remove(&reference.key))
            .map(|value| value.0);
        if let Some(content) = &content {
            let path = directory.keys().join(format!("config-{index}.toml"));
            write_if_changed(&path, content, Readers::Owner)?;
            further.files.push(path);
        }
        let hash = content.map(|content| tim_plan::intent::hash(&content));
        further
            .hashes
            .insert(format!("{}/{}", reference.name, reference.key), hash);
    }
    Ok(further)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use k8s_openapi::ByteString;
    use tim_crds::cluster::{Database, SecretKey};

    fn without_nodes(cluster: &TimCluster) -> Usage<'_> {
        Usage {
            cluster,
            nodes: &[],
            repartitions: &[],
        }
    }

    #[test]
    fn a_stopped_cluster_retains_a_removed_database_even_in_a_moved_directory() {
        let folder = tempfile::tempdir().unwrap();
        let [before, after] = ["before", "after"].map(|name| folder.path().join(name));
        let store = ObjectStore::new(folder.path().join("objects"));
        let mut cluster = TimCluster::new("chat", tim_crds::TimClusterSpec::default());
        let directory = LocalDirectory::of(&before).cluster("chat");
        write(&store, &directory, &without_nodes(&cluster)).unwrap();
        std::fs::rename(before, &after).unwrap();
        cluster.status.get_or_insert_default().current_revision = Some("served".into());
        cluster.spec.databases = vec![Database {
            name: "d1".into(),
            dsn_secret_ref: SecretKey {
                name: "d1".into(),
                key: "dsn".into(),
            },
            ..Default::default()
        }];
        let directory = LocalDirectory::of(&after).cluster("chat");
        write(&store, &directory, &without_nodes(&cluster)).unwrap();
        let list = std::fs::read(directory.database_list()).unwrap();
        assert_eq!(parse_list(&list), [ONLY_DATABASE, "d1"]);
        let dsn = std::fs::read_to_string(directory.dsn().join(ONLY_DATABASE)).unwrap();
        assert!(dsn.ends_with("/after/.tim/chat/data/sqlite.db"), "{dsn}");
    }

    #[test]
    fn database_is_a_file_only_if_its_secret_asks_for_one_or_it_has_one() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let mut cluster = TimCluster::new("chat", tim_crds::TimClusterSpec::default());
        let database = |name: &str| Database {
            name: name.into(),
            dsn_secret_ref: SecretKey {
                name: format!("chat-{name}"),
                key: "dsn".into(),
            },
            ..Default::default()
        };
        cluster.spec.databases = ["d0", "d1", "d2", "d3", "d4"].map(database).into();
        create_folder(&directory.data()).unwrap();
        std::fs::write(directory.data().join("d4.db"), "").unwrap();
        for (name, key, dsn) in [
            ("chat-d0", "dsn", "sqlite:"),
            ("chat-d1", "dsn", "postgres://u:secret@h/d"),
            ("chat-d2", "other", "sqlite:"),
        ] {
            let mut secret = Secret::default();
            secret.metadata.name = Some(name.into());
            secret.data = Some([(key.to_owned(), ByteString(dsn.into()))].into());
            store.apply(&secret, |_, _| {}).unwrap();
        }
        let places = write(&store, &directory, &without_nodes(&cluster)).unwrap();
        let kinds: Vec<&str> = places.iter().map(DatabaseLocation::kind).collect();
        assert_eq!(kinds, ["SQLite", "PostgreSQL", "unknown", "unknown", "SQLite"]);
        assert!(!format!("{places:?}").contains("secret"), "no DSN is shown");
        let read = |name: &str| std::fs::read_to_string(directory.dsn().join(name)).ok();
        assert!(read("d0").unwrap().ends_with("/.tim/chat/data/d0.db"));
        assert_eq!(read("d1").unwrap(), "postgres://u:secret@h/d");
        assert_eq!(read("d2"), None);
        assert_eq!(as_observed(&places)["d2"], Dsn::KeyMissing);
        assert_eq!(as_observed(&places)["d3"], Dsn::SecretMissing);
    }

    #[test]
    fn only_a_missing_file_is_replaced_and_its_log_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for name in ["d0.db", "d1.db-wal"] {
            std::fs::write(path(name), "rows").unwrap();
        }
        replace_missing_file(&path("d0.db")).unwrap();
        replace_missing_file(&path("d1.db")).unwrap();
        let read = |name: &str| std::fs::read_to_string(path(name)).unwrap();
        assert_eq!(
            ["d0.db", "d1.db", "d1.db-wal.lost"].map(read),
            ["rows", "", "rows"]
        );
    }

    #[test]
    fn a_cluster_without_databases_has_one_file() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let cluster = TimCluster::new("chat", tim_crds::TimClusterSpec::default());
        let places = places(&store, &directory, &cluster).unwrap();
        assert_eq!(places.len(), 1);
        assert_eq!(places[0].name, ONLY_DATABASE);
    }
}
