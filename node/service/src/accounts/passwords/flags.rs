//! Flags on stored password hashes, which decide whether a password survives a JWT login, and whether it is
//! temporary.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

/// Prefix of a hash that no password matches, as in `/etc/shadow`.
pub(super) const LOCK: char = '!';
/// A PHC parameter that does not enter the hash computation. Its value is `admin` in base64.
const APPROVED: &str = ",keyid=YWRtaW4$";
/// The same parameter for a temporary password. Without an expiry its value is `temp`, or `admin+t` for a
/// hash that is also approved.
const TEMPORARY: &str = ",keyid=dGVtcA$";
const APPROVED_TEMPORARY: &str = ",keyid=YWRtaW4rdA$";
/// With one, it is `tmp` or `adt`, and then the Unix time in seconds. That fills the parameter's eight bytes.
const EXPIRING: &str = ",keyid=dG1w";
const APPROVED_EXPIRING: &str = ",keyid=YWR0";
const EXPIRY_BYTES: usize = 5;

fn has_any(stored: &str, flags: &[&str]) -> bool {
    flags.iter().any(|flag| stored.contains(flag))
}

fn is_approved(stored: &str) -> bool {
    has_any(stored, &[APPROVED, APPROVED_TEMPORARY, APPROVED_EXPIRING])
}

/// Whether the password is not disabled, and its user should replace it.
pub(crate) fn is_temporary(stored: &str) -> bool {
    !is_disabled(stored)
        && has_any(
            stored,
            &[TEMPORARY, APPROVED_TEMPORARY, EXPIRING, APPROVED_EXPIRING],
        )
}

/// Returns when a temporary password expires, in Unix seconds, if it does.
pub(crate) fn expiry(stored: &str) -> Option<u64> {
    let (_, rest) = stored
        .split_once(EXPIRING)
        .or_else(|| stored.split_once(APPROVED_EXPIRING))?;
    let bytes = STANDARD_NO_PAD.decode(rest.split_once('$')?.0).ok()?;
    Some(
        bytes
            .into_iter()
            .fold(0, |time, byte| (time << 8) | u64::from(byte)),
    )
}

/// Whether no password can match: the hash is absent or locked.
pub(crate) fn is_disabled(stored: &str) -> bool {
    stored.is_empty() || stored.starts_with([LOCK, '*'])
}

/// The hash as it must be stored after a JWT login, or `None` if it stays as it is.
pub(crate) fn after_jwt_login(stored: &str, keep_passwords: bool) -> Option<String> {
    if keep_passwords {
        return stored.strip_prefix(LOCK).map(str::to_owned);
    }
    (!is_disabled(stored) && !is_approved(stored)).then(|| format!("{LOCK}{stored}"))
}

/// Marks a hash that this node has just computed as approved by an administrator.
pub(crate) fn approved(fresh: String) -> String {
    with_flag(fresh, APPROVED)
}

/// Marks a new hash, which may be approved, as temporary. `expiry` is in Unix seconds.
pub(crate) fn temporary(fresh: String, expiry: Option<u64>) -> String {
    let is_approved = fresh.contains(APPROVED);
    let time = expiry.map(|time| STANDARD_NO_PAD.encode(&time.to_be_bytes()[8 - EXPIRY_BYTES..]));
    let flag = match (time, is_approved) {
        (None, false) => TEMPORARY.to_owned(),
        (None, true) => APPROVED_TEMPORARY.to_owned(),
        (Some(time), false) => format!("{EXPIRING}{time}$"),
        (Some(time), true) => format!("{APPROVED_EXPIRING}{time}$"),
    };
    if is_approved {
        fresh.replace(APPROVED, &flag)
    } else {
        with_flag(fresh, &flag)
    }
}

fn with_flag(fresh: String, flag: &str) -> String {
    match fresh.rsplitn(3, '$').collect::<Vec<_>>()[..] {
        [output, salt, parameters] => format!("{parameters}{flag}{salt}${output}"),
        _ => fresh,
    }
}

/// Carries an approval over to the hash that replaces `old`.
pub(crate) fn replacing(old: &str, fresh: String) -> String {
    if is_approved(old) { approved(fresh) } else { fresh }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_flag_is_independent_of_approval_and_ends_with_a_change() {
        let fresh = "$argon2id$v=19$m=64,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA".to_owned();
        for (lasting, is_locked_by_jwt) in [(fresh.clone(), true), (approved(fresh.clone()), false)] {
            for time in [None, Some(1_800_000_000), Some(1 << 33)] {
                let flagged = temporary(lasting.clone(), time);
                assert!(is_temporary(&flagged) && !is_temporary(&lasting));
                assert_eq!((expiry(&flagged), expiry(&lasting)), (time, None));
                assert!(super::super::hashes::is_stored_form(&flagged), "{flagged}");
                assert_eq!(after_jwt_login(&flagged, false).is_some(), is_locked_by_jwt);
                assert_eq!(replacing(&flagged, fresh.clone()), lasting);
            }
        }
    }
}
