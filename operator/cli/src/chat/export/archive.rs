//! The local archive: copies of the imported exports, which are scanned on demand.

use super::file::{self, Draft};
use super::record::{Header, Message, NANOS_PER_MILLI, Record};
use crate::failure::{Failure, Outcome};
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use tim_app::Item;
use tim_local::file::create_folder;

pub(in crate::chat) const DIRECTORY: &str = "archive";
const EXTENSION: &str = "jsonl";

/// A message to show.
pub(in crate::chat) struct Archived {
    pub(in crate::chat) sender: String,
    pub(in crate::chat) text: String,
}

/// Copies an export into an account's directory, without its keys. Returns the number of messages.
pub(super) fn store(account_directory: &Path, export: &Path, header: &Header) -> Outcome<u64> {
    let directory = account_directory.join(DIRECTORY);
    create_folder(&directory).map_err(|error| Failure::unexpected(&error))?;
    let mut draft = Draft::create(&directory.join(format!("{}.{EXTENSION}", header.exported_at)))?;
    draft.write(&Record::Header(header.clone()))?;
    let mut messages = 0;
    file::read(export, |record| {
        messages += u64::from(matches!(record, Record::Message(_)));
        match record {
            Record::Contact(_) | Record::Room(_) | Record::Message(_) => draft.write(&record),
            _ => Ok(()),
        }
    })?;
    draft.finish().map(|()| messages)
}

/// Oldest first, so that a later export's version of a message wins.
fn files(account_directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(account_directory.join(DIRECTORY));
    let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<PathBuf> = paths
        .filter(|path| path.extension().is_some_and(|extension| extension == EXTENSION))
        .collect();
    files.sort();
    files
}

/// Returns one line per conversation with messages: its ID, and its name or topic.
pub(in crate::chat) fn conversations(account_directory: &Path) -> Outcome<Vec<String>> {
    let mut titles = HashMap::new();
    let mut lines = BTreeMap::new();
    for path in files(account_directory) {
        file::read(&path, |record| {
            match record {
                Record::Contact(contact) => {
                    drop(titles.insert(contact.account, contact.name.unwrap_or_default()))
                }
                Record::Room(room) => {
                    drop(titles.insert(room.room.clone(), format!("room {}", room.topic())))
                }
                Record::Message(message) => {
                    let id = message.room.or(message.peer).unwrap_or_default();
                    lines.entry(id).or_insert_with_key(|id| {
                        format!("{id}  {}", titles.get(id).map_or("", String::as_str))
                    });
                }
                _ => {}
            }
            Ok(())
        })?;
    }
    Ok(lines.into_values().collect())
}

/// Returns the last `count` messages of the conversation whose ID or contact name is in `names`, oldest
/// first. Leaves out those in `except`, which the server still has.
pub(in crate::chat) fn latest(
    account_directory: &Path,
    names: &[&str],
    count: usize,
    except: &[Item],
) -> Outcome<Vec<Archived>> {
    let position = |message: &Item| Some((message.timestamp / NANOS_PER_MILLI, message.mid?));
    let except: Vec<(i64, i64)> = except.iter().filter_map(position).collect();
    let mut senders = HashMap::<String, String>::new();
    let mut latest = BTreeMap::new();
    for path in files(account_directory).iter().filter(|_| count > 0) {
        let header = file::read(path, |record| {
            match record {
                Record::Contact(contact) => senders.extend(contact.name.map(|name| (contact.account, name))),
                Record::Message(message) => {
                    let id = message.room.as_ref().or(message.peer.as_ref());
                    let mut known_as = id.into_iter().chain(id.and_then(|id| senders.get(id)));
                    let position = (message.sent_at, message.mid);
                    if known_as.any(|name| names.contains(&name.as_str())) && !except.contains(&position) {
                        latest.insert(position, message);
                    }
                    if latest.len() > count {
                        latest.pop_first();
                    }
                }
                _ => {}
            }
            Ok(())
        })?;
        senders.insert(header.account, "you".to_owned());
    }
    let archived = |message: Box<Message>| Archived {
        sender: senders.get(&message.from).unwrap_or(&message.from).clone(),
        text: text(&message),
    };
    Ok(latest.into_values().map(archived).collect())
}

fn text(message: &Message) -> String {
    let parts = [
        (message.unreadable.as_ref()).map(|reason| format!("(unreadable: {reason})")),
        (message.attachment.as_ref()).map(|file| format!("(file {})", file.name)),
        message.text.clone(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}
