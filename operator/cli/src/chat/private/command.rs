//! The commands of `tim chat --private`.

use crate::chat::command::{self, Line};

pub(super) const HELP: [&str; 13] = [
    "/invite [NAME]             create an invitation for one person, and select that contact",
    "/accept INVITATION [NAME]  accept an invitation, and select that contact",
    "/contacts                  list your private contacts and open invitations",
    "/chat CONTACT              select a contact by name or ID",
    "/name NAME                 rename the contact, for your devices only",
    "/history [COUNT]           show recent messages (default: 10)",
    "/edit [#NUMBER] TEXT       replace the text of one of your messages (default: the last one)",
    "/back [NUMBER]             revoke one of your messages (default: the last one)",
    "/verify                    show your fingerprint and the contact's",
    "/move                      receive this contact's messages on the current cluster from now on",
    "/block CONTACT             delete a contact and its history for good, or withdraw an invitation",
    "/quit                      exit",
    "//TEXT                     send a message that starts with a slash",
];

/// A typed line. Messages are named by the numbers that this run has shown.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Command<'a> {
    Text(&'a str),
    Invite(&'a str),
    Accept {
        invitation: &'a str,
        name: &'a str,
    },
    Contacts,
    Chat(&'a str),
    Name(&'a str),
    History(u32),
    Edit(Option<i64>, &'a str),
    Back(Option<i64>),
    Verify,
    Move,
    Block(&'a str),
    Help,
    Quit,
    /// An invalid command, with the error message.
    Wrong(String),
}

pub(super) fn read(line: &str) -> Command<'_> {
    let command = match line.strip_prefix('/') {
        None => return Command::Text(line),
        Some(text) if text.starts_with('/') => return Command::Text(text),
        Some(command) => command,
    };
    match first_word(command) {
        ("invite", name) => Command::Invite(name),
        ("contacts", "") => Command::Contacts,
        ("verify", "") => Command::Verify,
        ("move", "") => Command::Move,
        ("help", _) => Command::Help,
        ("quit", "") => Command::Quit,
        (verb @ ("accept" | "chat" | "name" | "edit" | "block"), "") => usage(verb),
        ("accept", rest) => {
            let (invitation, name) = first_word(rest);
            Command::Accept { invitation, name }
        }
        ("chat", contact) => Command::Chat(contact),
        ("name", name) => Command::Name(name),
        ("block", contact) => Command::Block(contact),
        ("edit", rest) => match rest.strip_prefix('#').map(first_word) {
            None => Command::Edit(None, rest),
            Some((number, text)) => match number.parse() {
                Ok(number) if !text.is_empty() => Command::Edit(Some(number), text),
                _ => usage("edit"),
            },
        },
        (verb @ ("back" | "history"), _) => match command::read(line) {
            Line::Back(number) => Command::Back(number),
            Line::History(count) => Command::History(count),
            _ => usage(verb),
        },
        (verb, _) => usage(verb),
    }
}

fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}

fn usage(verb: &str) -> Command<'static> {
    let is_its = |line: &&&str| first_word(&line[1..]).0 == verb;
    Command::Wrong(match HELP.iter().find(is_its) {
        Some(line) => format!("usage: {line}"),
        None => format!(
            "/{verb} is not available in a private chat; see /help, or use // to send a leading slash"
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_hash_sign_makes_a_number_and_mistakes_are_never_sent() {
        assert_eq!(read("/edit 2 apples"), Command::Edit(None, "2 apples"));
        assert_eq!(read("/edit #2  two apples"), Command::Edit(Some(2), "two apples"));
        assert_eq!(read("//edit"), Command::Text("/edit"));
        let invitation = "tim-private:x";
        let name = "Bob B";
        assert_eq!(
            read("/accept tim-private:x Bob B"),
            Command::Accept { invitation, name }
        );
        for wrong in [
            "/",
            "/edit",
            "/edit #2",
            "/edit #x y",
            "/back x",
            "/block",
            "/move now",
            "/room new x",
        ] {
            assert!(matches!(read(wrong), Command::Wrong(_)), "{wrong}");
        }
    }
}
