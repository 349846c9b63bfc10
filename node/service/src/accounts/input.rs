//! Limits and errors for the names and passwords in requests.

use crate::error::Error;

/// Maximum length of a login name, domain or password.
pub(super) const CREDENTIAL_BYTES_MAX: usize = 256;

pub(super) fn parameters(detail: &str) -> Error {
    Error::Invalid(detail.to_owned())
}
