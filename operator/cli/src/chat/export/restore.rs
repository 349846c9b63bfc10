//! `tim import`.

use super::queries::{Queries, failed};
use super::record::{self, Contact, Header, Record};
use super::{archive, file};
use crate::arguments::{Global, ImportArguments};
use crate::chat::keys::{self, DEVICE_NAME, KeyFiles};
use crate::chat::opening::{self, Purpose};
use crate::chat::people::NameResolver;
use crate::chat::place;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::quantity::count;
use crate::terminal::{Terminal, sanitize};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::collections::BTreeMap;
use std::path::Path;
use tim_client::Client;
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey, Trust};
use tim_client::wire::TimUserBean;
use tim_client::wire::extension::contact;

/// The relations that an import does not restore.
const NOT_RESTORED: [&str; 4] = [contact::INCOMING, contact::OUTGOING, contact::SELF, contact::NONE];
/// The most reasons for skipped records that are reported, and the characters of a value that each quotes.
const WARNINGS_MAX: usize = 20;
const QUOTED_MAX: usize = 40;

/// The records of an export that the import applies to the server.
#[derive(Default)]
struct Contents {
    profile: Option<TimUserBean>,
    identity: Option<Identity>,
    /// Friends and blocked accounts.
    contacts: Vec<Contact>,
    rooms: usize,
    /// How many records are skipped, by reason.
    skipped: BTreeMap<String, u64>,
}

impl Contents {
    fn skip(&mut self, mut reason: String) {
        if self.skipped.len() >= WARNINGS_MAX && !self.skipped.contains_key(&reason) {
            reason = "records with other unknown values".to_owned();
        }
        *self.skipped.entry(reason).or_default() += 1;
    }
}

struct Identity {
    fingerprint: Option<String>,
    exported: String,
}

/// Restores an export into an account, which is registered if needed.
///
/// # Errors
/// The file is incomplete or the recovery key is wrong, and nothing was changed; or the login or a request
/// fails.
pub async fn import(terminal: &Terminal, global: &Global, arguments: &ImportArguments) -> Outcome {
    let path = &arguments.file;
    let name = &arguments.login.account;
    let (header, contents) = scan(path)?;
    for (reason, records) in &contents.skipped {
        terminal.message(sanitize(&format!(
            "Warning: skipping {reason} ({records} in the file)."
        )));
    }
    let place = place(global, &arguments.login).await?;
    let files = KeyFiles::of(&place, &arguments.login);
    let mut restorable = None;
    if let Some(identity) = &contents.identity {
        let is_named = arguments.login.recovery_file.is_some();
        restorable = recovery_key(&files, is_named, identity)?.map(|key| (identity, key));
    }
    let login = opening::open(terminal, &place, name, Purpose::Import).await?;
    let client = login.client.clone();
    let mut queries = Queries {
        client: login.client,
        events: login.events,
    };
    let mut encryption = None;
    if let Some((identity, key)) = restorable {
        let store = DeviceStore::open(&files.device).map_err(keys::failure)?;
        keys::require_exclusive(store.is_shared())?;
        let restored = Encryption::new(client.clone(), store).map_err(keys::failure)?;
        let mut device = restored.device().await;
        let imported = device
            .import_identity(&key, DEVICE_NAME, &identity.exported)
            .await;
        imported.map_err(keys::failure)?;
        drop(device);
        terminal.result(format!("Restored the identity {}.", key.fingerprint()));
        encryption = Some(restored);
    } else if contents.identity.is_some() {
        terminal.message("The identity was not restored. To restore it, import again with --recovery-file.");
    }
    if let Some(profile) = contents.profile {
        let profile = TimUserBean {
            create_time: None,
            ..profile
        };
        queries.responses(client.change_profile(profile).await).await?;
        terminal.result("Restored the profile.");
    }
    let mut people = NameResolver::seen_from(&place, name, client.node());
    for contact in &contents.contacts {
        let found = match &encryption {
            Some(encryption) => find(encryption, &client, &mut people, contact).await?,
            None => None,
        };
        let outcome = restore_contact(&mut queries, contact, found.as_deref()).await?;
        let name = contact.name.as_ref().unwrap_or(&contact.account);
        terminal.result(sanitize(&format!("{name}: {outcome}")));
    }
    let messages = count(archive::store(&place.account_directory(name), path, &header)?);
    terminal.result(format!(
        "Messages archived on this machine: {messages}. /history and /archive in tim chat show them."
    ));
    if contents.rooms > 0 {
        terminal.result(format!(
            "Rooms are not recreated; the export lists {}.",
            contents.rooms
        ));
    }
    client.close().await;
    Ok(Exit::Done)
}

/// Returns the identity in a complete export.
pub(in crate::chat) fn exported_identity(path: &Path) -> Outcome<String> {
    let identity = scan(path)?.1.identity;
    Ok(identity
        .ok_or_else(|| file::invalid(path, "it holds no keys"))?
        .exported)
}

/// Checks the whole file.
fn scan(path: &Path) -> Outcome<(Header, Contents)> {
    if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
        return Err(file::invalid(path, "not a regular file"));
    }
    let mut contents = Contents::default();
    let header = file::read(path, |record| {
        match record {
            Record::Profile { profile } => {
                let invalid = |cause| file::invalid(path, &format!("invalid profile: {cause}"));
                contents.profile = Some(record::from_json(&profile).map_err(invalid)?);
            }
            Record::Identity { fingerprint, data } => {
                let exported = BASE64_STANDARD.decode(data).ok();
                let exported = exported.and_then(|bytes| String::from_utf8(bytes).ok());
                let exported = exported.ok_or_else(|| file::invalid(path, "invalid identity data"))?;
                contents.identity = Some(Identity {
                    fingerprint,
                    exported,
                });
            }
            Record::Contact(entry)
                if [contact::FRIEND, contact::BLOCKED].contains(&entry.relation.as_str()) =>
            {
                contents.contacts.push(entry);
            }
            Record::Contact(entry) if !NOT_RESTORED.contains(&entry.relation.as_str()) => contents.skip(format!(
                "contacts with the unknown relation \"{:.QUOTED_MAX$}\"; only \"friend\" and \"blocked\" are restored",
                entry.relation
            )),
            Record::Unknown => contents.skip("records of an unknown type".to_owned()),
            Record::Room(_) => contents.rooms += 1,
            _ => {}
        }
        Ok(())
    })?;
    Ok((header, contents))
}

/// Reads the recovery key and checks that it belongs to the identity. Only the default file may be missing.
fn recovery_key(files: &KeyFiles, is_named: bool, identity: &Identity) -> Outcome<Option<RecoveryKey>> {
    let path = files.recovery.display();
    match files.recovery_key()? {
        Some(key)
            if identity
                .fingerprint
                .as_ref()
                .is_some_and(|own| *own != key.fingerprint()) =>
        {
            Err(keys::failure(format!(
                "wrong recovery key: {path} belongs to another identity than the export"
            )))
        }
        None if is_named => Err(keys::failure(format!("{path} does not exist"))),
        key => Ok(key),
    }
}

/// Returns the account on this server that has the contact's fingerprint: the one with the same ID, or the
/// same name.
async fn find(
    encryption: &Encryption,
    client: &Client,
    people: &mut NameResolver<'_>,
    contact: &Contact,
) -> Outcome<Option<String>> {
    let Some(fingerprint) = &contact.fingerprint else {
        return Ok(None);
    };
    let mut candidates = vec![contact.account.clone()];
    if let Some(name) = &contact.name {
        candidates.push(people.find(client, name).await);
    }
    candidates.dedup();
    let mut device = encryption.device().await;
    for account in candidates {
        match device.contact(&account).await {
            Ok(Some(found)) if found.fingerprint == *fingerprint => {
                if contact.verified && found.trust == Trust::Unverified {
                    device.verify(&account, fingerprint).await.map_err(failed)?;
                }
                return Ok(Some(account));
            }
            Err(error) if error.is_transient() => return Err(failed(error)),
            _ => {}
        }
    }
    Ok(None)
}

/// Returns the outcome for the user.
async fn restore_contact(queries: &mut Queries, contact: &Contact, found: Option<&str>) -> Outcome<String> {
    let is_blocked = contact.relation == contact::BLOCKED;
    let Some(account) = found else {
        let action = if is_blocked { "blocked" } else { "added" };
        return Ok(format!(
            "not {action}, because no account here has a matching fingerprint"
        ));
    };
    let (sent, outcome) = if is_blocked {
        (queries.client.block(account).await, "blocked")
    } else {
        (
            queries.client.add_friend(account, "").await,
            "friend request sent",
        )
    };
    Ok(match queries.exchange(sent).await? {
        Ok(_) => outcome.to_owned(),
        Err(rejection) => format!("rejected: {rejection}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_relations_and_types_are_reported() {
        let contact = |relation| format!(r#"{{"type":"contact","account":"a","relation":"{relation}"}}"#);
        let lines = [
            r#"{"type":"header","format":"tim-export","version":1,"account":"me","exportedAt":1}"#.to_owned(),
            contact("friend"),
            contact("none"),
            contact("FRIEND"),
            contact("FRIEND"),
            contact("friend").replace("contact", "Contact"),
            r#"{"type":"end","records":6}"#.to_owned(),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, lines.join("\n")).unwrap();
        let (_, contents) = scan(file.path()).unwrap();
        assert_eq!(contents.contacts.len(), 1);
        let skipped: Vec<_> = contents.skipped.into_iter().collect();
        assert!(
            matches!(&skipped[..], [(relation, 2), (kind, 1)] if relation.contains("FRIEND") && kind.contains("type")),
            "{skipped:?}"
        );
    }
}
