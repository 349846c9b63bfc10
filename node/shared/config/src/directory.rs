//! The directory of people and open rooms, and the rooms that every person joins.

use crate::{LoadError, NodeConfig};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A login checks each default room.
const ROOMS_MAX: u64 = 20;

/// Section `[directory]`: how the people of a tenant find each other and their rooms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Directory {
    /// Lets every person list and search the display names and open rooms of their tenant.
    pub enabled: bool,
    /// Lets every person see which people of their tenant are online, except unlisted ones. Needs `enabled`.
    pub presence: bool,
    /// Rate limit and burst size for one account's searches, per node and minute. Each page counts. 0
    /// disables the limit.
    pub searches_per_minute: u32,
    /// Names of up to 20 rooms that each person joins once, at a login. The nodes create them as open rooms
    /// without a founder.
    pub default_rooms: Vec<String>,
    /// IDs of up to 20 existing open rooms that each person joins in the same way.
    pub default_room_ids: Vec<String>,
}

impl Default for Directory {
    fn default() -> Self {
        Self {
            enabled: false,
            presence: false,
            searches_per_minute: 120,
            default_rooms: Vec::new(),
            default_room_ids: Vec::new(),
        }
    }
}

impl Directory {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if self.presence && !self.enabled {
            let valid = "false, unless directory.enabled is set";
            return Err(LoadError::invalid("directory.presence", "true", valid));
        }
        let rate = self.searches_per_minute.into();
        LoadError::in_range("directory.searches_per_minute", rate, 0..=1_000_000)?;
        validate_rooms("directory.default_rooms", &self.default_rooms, 256)?;
        validate_rooms("directory.default_room_ids", &self.default_room_ids, 64)
    }
}

fn validate_rooms(key: &str, rooms: &[String], bytes_max: usize) -> Result<(), LoadError> {
    LoadError::in_range(&format!("the length of {key}"), rooms.len() as u64, 0..=ROOMS_MAX)?;
    let mut seen = BTreeSet::new();
    for room in rooms {
        if room.trim().is_empty() || room.len() > bytes_max || !seen.insert(room) {
            let valid = format!("a text of 1 to {bytes_max} bytes that the list has only once");
            return Err(LoadError::invalid(key, room, &valid));
        }
    }
    Ok(())
}

impl NodeConfig {
    /// Returns a tenant's own section `directory`, or else the cluster's.
    #[must_use]
    pub fn directory_of(&self, domain: &str) -> &Directory {
        let own = self
            .tenants
            .find(domain)
            .and_then(|entry| entry.directory.as_ref());
        own.unwrap_or(&self.directory)
    }

    /// Returns whether any tenant's names are indexed, for the directory or for administrators.
    #[must_use]
    pub fn has_name_index(&self) -> bool {
        self.admin.index_names || self.directories().any(|directory| directory.enabled)
    }

    /// Returns whether the people of any tenant see each other's presence.
    #[must_use]
    pub fn has_directory_presence(&self) -> bool {
        self.directories().any(|directory| directory.presence)
    }

    fn directories(&self) -> impl Iterator<Item = &Directory> {
        let own = self
            .tenants
            .list
            .iter()
            .filter_map(|entry| entry.directory.as_ref());
        own.chain([&self.directory])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_default_rooms_name_their_key() {
        let many = Vec::from_iter((0..21).map(|number| number.to_string()));
        for default_rooms in [
            vec![" ".to_owned()],
            vec!["a".to_owned(); 2],
            vec!["a".repeat(257)],
            many,
        ] {
            let section = Directory {
                default_rooms,
                ..Directory::default()
            };
            let error = section.validate().unwrap_err().to_string();
            assert!(error.contains("directory.default_rooms"), "{error}");
        }
    }
}
