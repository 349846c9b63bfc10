//! Finds the key that an error in the node's configuration concerns.

use tim_crds::document::did_you_mean;
use toml::de::Error;

/// Returns the dotted path of the invalid value, or of the section with an unknown key.
pub(super) fn path(error: &Error) -> String {
    // The error shows its path only if it has no text to quote.
    let mut error = error.clone();
    error.set_input(None);
    let text = error.to_string();
    let last = text.lines().next_back().unwrap_or_default();
    let path = last.strip_prefix("in `").and_then(|rest| rest.strip_suffix('`'));
    path.unwrap_or_default().to_owned()
}

/// Describes an unknown key, with the nearest known one. Returns `None` for any other error.
pub(super) fn unknown_key(error: &Error) -> Option<String> {
    let (key, expected) = error.message().strip_prefix("unknown field `")?.split_once('`')?;
    let section = path(error);
    if let Some(advice) = tim_config::advice_on_removed(&format!("{section}.{key}")) {
        return Some(format!("unknown field `{key}` in {section}; {advice}"));
    }
    let mut hint = did_you_mean(&section, key, expected.split('`').skip(1).step_by(2));
    if hint.is_empty() && !section.is_empty() {
        hint = format!(" in {section}");
    }
    Some(format!("unknown field `{key}`{hint}"))
}
