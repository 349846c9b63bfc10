//! The file of `--accounts`, which names accounts and rooms that an import has created.

use crate::arguments::{BenchArguments, BenchLoad};
use crate::failure::{Failure, Outcome};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Existing {
    /// An account's name is this and its number, from 0.
    pub(super) prefix: String,
    pub(super) password: String,
    #[serde(default)]
    pub(super) domain: String,
    /// The IDs of the rooms workload's first rooms.
    #[serde(default)]
    pub(super) rooms: Vec<String>,
    /// The token of the audience workload's guests, which names the first room.
    pub(super) guest: Option<String>,
}

impl Existing {
    /// Returns `None` without `--accounts`.
    pub(super) fn read(arguments: &BenchArguments) -> Outcome<Option<Self>> {
        let Some(path) = &arguments.accounts else {
            return Ok(None);
        };
        if matches!(
            arguments.load,
            BenchLoad::Storm | BenchLoad::Encrypted | BenchLoad::Mailboxes | BenchLoad::Private
        ) {
            return Err(Failure::usage("this workload needs new accounts").remedy("remove --accounts"));
        }
        let unusable = |cause: String| {
            Failure::usage(format!("--accounts {}: {cause}", path.display()))
                .remedy(r#"name a JSON file such as {"prefix": "user-", "password": "secret"}"#)
        };
        let content = tim_config::text::read(path).map_err(|error| unusable(error.to_string()))?;
        let existing = serde_json::from_str::<Self>(&content);
        existing.map(Some).map_err(|error| unusable(error.to_string()))
    }
}
