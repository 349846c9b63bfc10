//! Suggestions for unknown words. A wrong suggestion misleads, so a word that is not close to any gets none.

use clap::Command;

/// Words from other tools, by the subcommand that does their job.
const SYNONYMS: &[(&str, &[&str])] = &[
    ("up", &["start", "run", "serve", "apply"]),
    ("down", &["stop", "shutdown"]),
    ("status", &["ps", "get", "health", "describe", "nodes"]),
    ("accounts", &["user", "users", "ban", "unban", "block"]),
    ("rooms", &["group", "groups", "channel", "channels"]),
];

/// Returns the subcommand of `parent` that the unknown word may stand for.
pub(crate) fn subcommand<'a>(parent: &'a Command, word: &str) -> Option<&'a str> {
    let word = word.to_lowercase();
    let meant = SYNONYMS.iter().find(|(_, words)| words.contains(&word.as_str()));
    if let Some(verb) = meant.and_then(|(name, _)| parent.find_subcommand(name)) {
        return Some(verb.get_name());
    }
    nearest(&word, parent.get_subcommands().map(Command::get_name))
}

/// Returns the candidate that differs from the word by a typing error, or else the first that begins with it.
pub(crate) fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let candidates: Vec<&str> = candidates.into_iter().collect();
    let length = word.chars().count();
    let edits_max = if length < 8 { 1 } else { 2 };
    let edits = |candidate: &&str| strsim::osa_distance(word, candidate);
    let closest = candidates.iter().copied().min_by_key(edits);
    if let Some(candidate) = closest.filter(|candidate| edits(candidate) <= edits_max) {
        return Some(candidate);
    }
    let mut candidates = candidates.into_iter();
    candidates.find(|candidate| length >= 3 && candidate.starts_with(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::command;

    #[test]
    fn synonyms_are_no_subcommands_and_lead_to_one() {
        let root = command();
        for (name, words) in SYNONYMS {
            for word in *words {
                assert!(root.find_subcommand(word).is_none(), "{word}");
                assert_eq!(subcommand(&root, word), Some(*name));
            }
        }
    }

    #[test]
    fn only_close_words_get_a_suggestion() {
        let root = command();
        for (word, expected) in [
            ("stauts", Some("status")),
            ("Status", Some("status")),
            ("room", Some("rooms")),
            ("bulk", Some("bulk-import")),
            ("restart", None),
            ("delete", None),
            ("", None),
        ] {
            assert_eq!(subcommand(&root, word), expected, "{word}");
        }
    }
}
