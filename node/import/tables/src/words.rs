//! Reads booleans, states and roles in their usual spellings. An error is the end of a sentence that starts
//! with the value.

use crate::header::{key, lists};
use tim_import_format::{FriendshipState, MemberRole};

const ENDED: &str = "none removed deleted declined rejected cancelled canceled left";

fn find<T: Copy>(text: &str, meanings: &[(T, &str)]) -> Option<T> {
    // The sign and the point of a number are significant.
    let word = if text.contains(char::is_numeric) {
        text.to_owned()
    } else {
        key(text)
    };
    let found = meanings.iter().find(|(_, words)| lists(words, &word));
    found.map(|(meaning, _)| *meaning)
}

pub(crate) fn boolean(text: &str) -> Result<bool, &'static str> {
    let meanings = [
        (true, "true t yes y on 1 1.0 wahr ja vrai oui 是"),
        (false, "false f no n off 0 0.0 falsch nein faux non 否"),
    ];
    find(text, &meanings).ok_or("is not a boolean; write true or false")
}

pub(crate) fn is_private(text: &str) -> Result<bool, &'static str> {
    let meanings = [(true, "private closed secret inviteonly"), (false, "public open")];
    find(text, &meanings)
        .or(boolean(text).ok())
        .ok_or("is not a visibility; write private or public")
}

/// Returns `None` for a block.
pub(crate) fn friendship(text: &str) -> Result<Option<FriendshipState>, &'static str> {
    let meanings = [
        (
            Some(FriendshipState::Friends),
            "friends friend accepted confirmed approved active mutual",
        ),
        (
            Some(FriendshipState::Requested),
            "requested request pending sent invited",
        ),
        (Some(FriendshipState::None), ENDED),
        (None, "blocked block"),
    ];
    find(text, &meanings).ok_or("has no fixed meaning; write friends, requested, blocked or none")
}

pub(crate) fn role(text: &str) -> Result<MemberRole, &'static str> {
    let meanings = [
        (
            MemberRole::Member,
            "member user participant regular normal active joined 成员",
        ),
        (
            MemberRole::Manager,
            "manager admin administrator moderator mod operator owner founder creator 管理员 群主",
        ),
        (MemberRole::Applicant, "applicant pending requested applied"),
        (MemberRole::Banned, "banned ban outcast"),
        (MemberRole::Blocked, "blockedroom"),
        (MemberRole::None, ENDED),
    ];
    find(text, &meanings).ok_or(match key(text).as_str() {
        "blocked" => {
            "is ambiguous; write banned if the room blocked the account, or blocked-room for the reverse"
        }
        _ => "has no fixed meaning; write member, manager, applicant, banned or none",
    })
}
