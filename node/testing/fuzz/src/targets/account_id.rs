//! Account IDs: validation never panics, and derived IDs are valid.

use tim_wire::IdScheme;

pub(super) fn check(bytes: &[u8]) {
    let text = &*String::from_utf8_lossy(bytes);
    let scheme = IdScheme::with_mask_seed("j");
    let _ = scheme.is_valid(text);
    let (name, domain) = text.split_once('\n').unwrap_or((text, ""));
    let id = scheme.account_id(name, domain);
    assert!(scheme.is_valid(&id));
    assert!(id.len() <= 11);
}
