//! Marks on stored password hashes, which decide whether a password survives a JWT login.
//!
//! Both marks fit the existing credential format: nodes of release 0.1.0 reject a locked hash and accept an approved one.

/// Prefix of a hash that no password matches, as in `/etc/shadow`.
pub(super) const LOCK: char = '!';
/// A PHC parameter that does not enter the hash computation. Its value is `admin` in base64.
const APPROVED: &str = ",keyid=YWRtaW4$";

/// Whether no password can match: the hash is absent or locked.
pub(crate) fn is_disabled(stored: &str) -> bool {
    stored.is_empty() || stored.starts_with([LOCK, '*'])
}

/// The hash as it must be stored after a JWT login, or `None` if it stays as it is.
pub(crate) fn after_jwt_login(stored: &str, keep_passwords: bool) -> Option<String> {
    if keep_passwords {
        return stored.strip_prefix(LOCK).map(str::to_owned);
    }
    (!is_disabled(stored) && !stored.contains(APPROVED)).then(|| format!("{LOCK}{stored}"))
}

/// Marks a hash that this node has just computed as approved by an administrator.
pub(crate) fn approved(fresh: String) -> String {
    match fresh.rsplitn(3, '$').collect::<Vec<_>>()[..] {
        [output, salt, parameters] => format!("{parameters}{APPROVED}{salt}${output}"),
        _ => fresh,
    }
}

/// Carries an approval over to the hash that replaces `old`.
pub(crate) fn replacing(old: &str, fresh: String) -> String {
    if old.contains(APPROVED) {
        approved(fresh)
    } else {
        fresh
    }
}
