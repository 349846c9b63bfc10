//! The values of `accounts.editable_profile_fields`.

use serde::{Deserialize, Serialize};

/// A detail of an account that other users see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ProfileField {
    /// The name.
    Name,
    /// The display name.
    Nickname,
    /// The birthday.
    Birthday,
    /// The gender.
    Gender,
    /// The picture.
    Cover,
    /// The region.
    Area,
    /// The photo album.
    Photos,
    /// The application's strings.
    Extend,
    /// The application's byte strings.
    Extra,
    /// The listing in the people directory.
    Unlisted,
    /// The text, `extend` and `extra` of a presence.
    Status,
}

impl ProfileField {
    /// All fields.
    pub const ALL: [Self; 11] = [
        Self::Name,
        Self::Nickname,
        Self::Birthday,
        Self::Gender,
        Self::Cover,
        Self::Area,
        Self::Photos,
        Self::Extend,
        Self::Extra,
        Self::Unlisted,
        Self::Status,
    ];

    /// Returns the value as it is written in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Nickname => "nickname",
            Self::Birthday => "birthday",
            Self::Gender => "gender",
            Self::Cover => "cover",
            Self::Area => "area",
            Self::Photos => "photos",
            Self::Extend => "extend",
            Self::Extra => "extra",
            Self::Unlisted => "unlisted",
            Self::Status => "status",
        }
    }
}
