//! The parts of `tim.json` that locate and decode tim's data.

use std::path::Path;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::dsn::{Fields, Target};
use crate::error::Error;
use crate::scheme::Scheme;

/// The number of slots that tim divides among its databases.
pub(crate) const SLOTS: u64 = 1 << 20;

const DEFAULT_FILE: &str = "tim.db";
const EXPORT: &str = "export its data to the import format, and import that file";
const EXTERNAL: &str =
    "connect the cluster to the same user system, and export the history to the import format";

/// The engines of an `inlinedb` entry, in tim's order of choice.
const ENGINES: [(&str, Engine); 12] = [
    ("sqlite", Engine::Sqlite),
    ("postgresql", Engine::Postgres),
    ("greenplum", Engine::Postgres),
    ("opengauss", Engine::Postgres),
    ("cockroachdb", Engine::Postgres),
    ("enterprisedb", Engine::Postgres),
    ("mysql", Engine::MySql),
    ("mariadb", Engine::MySql),
    ("oceanbase", Engine::MySql),
    ("tidb", Engine::MySql),
    ("sqlserver", Engine::Other("SQL Server")),
    ("oracle", Engine::Other("Oracle")),
];

/// The keys that select another storage if there is no `inlinedb`, as (key, storage, remedy).
const OTHER_STORAGE: [(&str, &str, &str); 9] = [
    ("tldb", "TLDB", EXPORT),
    ("tldb_extent", "TLDB", EXPORT),
    ("tldb.extent", "TLDB", EXPORT),
    ("mongodb", "MongoDB", EXPORT),
    ("mongodb_extent", "MongoDB", EXPORT),
    ("externaldb", "an external database", EXTERNAL),
    ("sql.property", "an external database", EXTERNAL),
    ("nodb", "no database", "there is nothing to import"),
    ("im.listen", "no database", "there is nothing to import"),
];

#[derive(Clone, Copy)]
enum Engine {
    Sqlite,
    Postgres,
    MySql,
    Other(&'static str),
}

pub(crate) struct Config {
    pub(crate) scheme: Scheme,
    /// In the file's order, and never empty.
    pub(crate) extents: Vec<Extent>,
}

/// One database.
pub(crate) struct Extent {
    /// The highest slot that it holds.
    pub(crate) bound: u64,
    pub(crate) target: Target,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    salt: String,
    maskseed: String,
    external_account: bool,
    inlinedb: Option<Map<String, Value>>,
    inlinedb_extent: Vec<Map<String, Value>>,
}

impl Config {
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let text = tim_config::text::read(path).map_err(|error| invalid(path, error))?;
        Self::parse(path, &text)
    }

    fn parse(path: &Path, text: &str) -> Result<Self, Error> {
        let keys: Map<String, Value> = serde_json::from_str(text).map_err(|error| invalid(path, error))?;
        let keys = normalised(Value::Object(keys));
        let file = File::deserialize(&keys).map_err(|error| invalid(path, error))?;
        if file.external_account {
            return Err(Error::Unsupported {
                storage: "external accounts",
                remedy: EXTERNAL,
            });
        }
        let mut entries = file.inlinedb_extent;
        if entries.is_empty() {
            let other = OTHER_STORAGE.iter().find(|(key, ..)| is_set(&keys[*key]));
            if let (None, Some(&(_, storage, remedy))) = (&file.inlinedb, other) {
                return Err(Error::Unsupported { storage, remedy });
            }
            entries.push(file.inlinedb.unwrap_or_default());
        }
        let extents = entries.iter().map(|entry| extent(path, entry));
        Ok(Self {
            scheme: Scheme::new(&file.salt, &file.maskseed),
            extents: extents.collect::<Result<_, _>>()?,
        })
    }
}

fn invalid(path: &Path, cause: impl std::fmt::Display) -> Error {
    Error::Config {
        path: path.to_owned(),
        cause: cause.to_string(),
    }
}

/// Lowers the case of keys and drops nulls, because tim ignores both.
fn normalised(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let members = members.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(
                members
                    .map(|(key, value)| (key.to_lowercase(), normalised(value)))
                    .collect(),
            )
        }
        Value::Array(values) => Value::Array(values.into_iter().map(normalised).collect()),
        other => other,
    }
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => false,
        Value::Array(values) => !values.is_empty(),
        _ => true,
    }
}

fn extent(path: &Path, entry: &Map<String, Value>) -> Result<Extent, Error> {
    let directory = path.parent().unwrap_or(Path::new(""));
    let chosen = ENGINES
        .iter()
        .find_map(|&(key, engine)| Some((key, engine, entry.get(key)?)));
    let target = match chosen {
        None => Target::Sqlite(directory.join(DEFAULT_FILE)),
        Some((key, engine, fields)) => {
            let fields =
                Fields::deserialize(fields).map_err(|error| invalid(path, format!("{key}: {error}")))?;
            let target = match engine {
                Engine::Sqlite => Ok(fields.sqlite(directory)),
                Engine::Postgres => fields.postgres(),
                Engine::MySql => fields.mysql(),
                Engine::Other(storage) => {
                    return Err(Error::Unsupported {
                        storage,
                        remedy: EXPORT,
                    });
                }
            };
            target.map_err(|cause| invalid(path, format!("{key}: {cause}")))?
        }
    };
    let bound = match entry.get("extent").map(Value::as_u64) {
        None | Some(Some(0)) => SLOTS,
        Some(Some(bound)) => bound,
        Some(None) => return Err(invalid(path, "extent must be a positive integer")),
    };
    Ok(Extent { bound, target })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn locations(text: &str) -> Result<String, String> {
        let config = Config::parse(Path::new("/srv/tim.json"), text).map_err(|error| error.to_string())?;
        let extents = config.extents.iter();
        let all: Vec<_> = extents
            .map(|one| format!("{} {}", one.target, one.bound))
            .collect();
        Ok(all.join(", "))
    }

    #[test]
    fn databases_are_chosen_as_tim_chooses_them() {
        for (text, expected) in [
            (r#"{"nodb": false, "tldb_extent": []}"#, "/srv/tim.db 1048576"),
            (
                r#"{"nodb": true, "InlineDB": {"MySQL": null, "SQLite": {"DBname": "a.db"}}}"#,
                "/srv/a.db 1048576",
            ),
            (
                r#"{"inlinedb": {}, "inlinedb_extent": [
                    {"tidb": {"host": "a", "port": "4000", "user": "u", "password": "p", "dbname": "d"}, "extent": 9},
                    {"postgresql": {"host": "b", "port": "5433", "user": "u", "password": "p&q", "dbname": "e"}}]}"#,
                "a:4000/d 9, b:5433/e 1048576",
            ),
        ] {
            assert_eq!(locations(text).unwrap(), expected);
        }
    }

    #[test]
    fn other_storage_and_invalid_files_are_refused_with_their_cause() {
        for (text, cause) in [
            (r#"{"im.listen": 5080, "tldb.extent": [{}]}"#, "uses TLDB"),
            (r#"{"mongodb": {}}"#, "uses MongoDB"),
            (r#"{"externaldb": {}}"#, "uses an external database"),
            (r#"{"external_account": true}"#, "uses external accounts"),
            (r#"{"nodb": true}"#, "uses no database"),
            (r#"{"inlinedb": {"oracle": {}}}"#, "uses Oracle"),
            (r#"{"inlinedb": {"extent": -1}}"#, "extent must be"),
            (
                r#"{"inlinedb": {"mysql": {"dsn": "u:hidden@db"}}}"#,
                "mysql: dsn must",
            ),
            ("{\n,", "line 2"),
        ] {
            let error = locations(text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hidden"), "{error}");
        }
    }
}
