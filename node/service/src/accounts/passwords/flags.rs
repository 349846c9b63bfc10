//! Flags on stored password hashes, which decide whether a password survives a JWT login, and whether it is
//! temporary.

/// Prefix of a hash that no password matches, as in `/etc/shadow`.
pub(super) const LOCK: char = '!';
/// A PHC parameter that does not enter the hash computation. Its value is `admin` in base64.
const APPROVED: &str = ",keyid=YWRtaW4$";
/// The same parameter with the value `temp`, and with `admin+t` for a hash that is also approved.
const TEMPORARY: &str = ",keyid=dGVtcA$";
const APPROVED_TEMPORARY: &str = ",keyid=YWRtaW4rdA$";

fn is_approved(stored: &str) -> bool {
    stored.contains(APPROVED) || stored.contains(APPROVED_TEMPORARY)
}

/// Whether the password works, and its user should replace it.
pub(crate) fn is_temporary(stored: &str) -> bool {
    !is_disabled(stored) && (stored.contains(TEMPORARY) || stored.contains(APPROVED_TEMPORARY))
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

/// Marks a new hash, which may be approved, as temporary.
pub(crate) fn temporary(fresh: String) -> String {
    if fresh.contains(APPROVED) {
        fresh.replace(APPROVED, APPROVED_TEMPORARY)
    } else {
        with_flag(fresh, TEMPORARY)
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
            let flagged = temporary(lasting.clone());
            assert!(is_temporary(&flagged) && !is_temporary(&lasting));
            assert!(super::super::hashes::is_stored_form(&flagged), "{flagged}");
            assert_eq!(after_jwt_login(&flagged, false).is_some(), is_locked_by_jwt);
            assert_eq!(replacing(&flagged, fresh.clone()), lasting);
        }
    }
}
