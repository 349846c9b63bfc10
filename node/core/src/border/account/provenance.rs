//! The party that created an account.

use serde::{Deserialize, Serialize};

use crate::feature::FeatureLevel;

/// Who created an account, and so chose its name.
///
/// The greater of two values wins a merge. A registration therefore stays known until it is adopted, even if
/// another data centre has created the name too. The variants are stored by their position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Provenance {
    /// Not recorded: the account is older than [`Self::LEVEL`], comes from an export that does not mark it
    /// as registered, or is an address.
    #[default]
    Unknown,
    /// An import from another system.
    Import,
    /// A JWT issuer, a sign-on provider or an external user system has identified the user.
    Issuer,
    /// An admin API.
    Administrator,
    /// A client has registered it, under a name of its own choice.
    Registration,
    /// It was [`Self::Registration`] or [`Self::Unknown`], and a backend or an issuer has taken it over.
    Adopted,
}

impl Provenance {
    /// The feature level from which accounts record it.
    pub const LEVEL: FeatureLevel = FeatureLevel(8);

    /// Returns the value that an account may store at a feature level.
    #[must_use]
    pub fn at(self, level: FeatureLevel) -> Self {
        if level >= Self::LEVEL { self } else { Self::Unknown }
    }
}
