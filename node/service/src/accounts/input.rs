//! Limits and errors for the names and passwords in requests.

use crate::error::Error;
use tim_catalogue::protocol::PASSWORD_TOO_SHORT;
use tim_config::Passwords;
use tim_wire::ErrorCode;

/// Maximum length of a login name, domain or password.
pub(super) const CREDENTIAL_BYTES_MAX: usize = 256;

pub(super) fn parameters(detail: &str) -> Error {
    Error::Invalid(detail.to_owned())
}

/// Checks the length of a password that is about to be set. `field` names it in the request.
pub(super) fn check_new_password(config: &Passwords, field: &str, password: &str) -> Result<(), Error> {
    if password.is_empty() || password.len() > CREDENTIAL_BYTES_MAX {
        return Err(parameters(&format!(
            "{field}: {} bytes; must be 1 to {CREDENTIAL_BYTES_MAX}",
            password.len()
        )));
    }
    let least = config.characters_min as usize;
    if password.chars().count() < least {
        let detail =
            format!("a new password needs at least {least} characters (accounts.passwords.characters_min)");
        return Err(Error::refused(ErrorCode::Parameters, &PASSWORD_TOO_SHORT, detail));
    }
    Ok(())
}
