//! `tim export`.

use super::file::Draft;
use super::private;
use super::queries::{Queries, failed};
use super::record::{self, Contact, FORMAT, Flags, Header, Message, Record, Room, VERSION};
use crate::arguments::{ExportArguments, Global, LoginArguments};
use crate::chat::accounts::Accounts;
use crate::chat::keys::{self, KeyFiles};
use crate::chat::network::Owner;
use crate::chat::opening::{self, Login, Purpose};
use crate::chat::place;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::quantity::count;
use crate::servers;
use crate::terminal::Terminal;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::collections::BTreeMap;
use tim_client::Client;
use tim_client::encryption::{DeviceStore, Encryption, Status, Trust};
use tim_client::messenger::{Chat, ConversationList};
use tim_client::private::PrivateOptions;
use tim_client::wire::ErrorCode;
use tim_client::wire::extension::contact;
use tim_client::wire::structs::{business, node_kind};

const PAGE_SIZE: u32 = 100;
const MEMBER: &str = "member";

/// Writes an account's data to a new file.
///
/// # Errors
/// The file exists or cannot be written, or the login or a request fails. No file is left then.
pub async fn export(terminal: &Terminal, global: &Global, arguments: &ExportArguments) -> Outcome {
    let path = &arguments.file;
    let name = &arguments.login.account;
    if path.symlink_metadata().is_ok() {
        let failure = Failure::usage(format!("{} already exists", path.display()));
        return Err(failure.remedy("choose another name, or delete the file"));
    }
    let mut draft = Draft::create(path)?;
    let (login, files, mut names) = log_in(terminal, global, arguments).await?;
    let client = login.client.clone();
    let mut queries = Queries {
        client: login.client,
        events: login.events,
    };
    draft.write(&Record::Header(Header {
        format: FORMAT.to_owned(),
        version: VERSION,
        account: client.node().to_owned(),
        name: Some(name.clone()),
        exported_at: jiff::Timestamp::now().as_millisecond(),
    }))?;
    let own = queries.details(node_kind::USER_INFO, vec![client.node().to_owned()]);
    let mut profiles = own.await?.into_iter().filter_map(|nodes| nodes.usermap).flatten();
    if let Some((_, profile)) = profiles.next() {
        let profile = record::to_json(&profile);
        draft.write(&Record::Profile { profile })?;
    }
    let (mut contacts, rooms) = conversations(&mut queries).await?;
    // Keyed IDs differ between servers, so an import finds a contact by its name.
    for contact in contacts.iter_mut().filter(|contact| contact.name.is_none()) {
        contact.name = names.remove(&contact.account);
    }
    // Unread events would block the responses.
    drop(queries);

    let mut exporter = Exporter {
        keys: load_keys(terminal, &client, &files).await?,
        draft,
        messages: 0,
        unreadable: 0,
        incomplete: 0,
        has_identity: false,
    };
    let summary = format!("contacts: {}, rooms: {}", contacts.len(), rooms.len());
    exporter.write(contacts, rooms).await?;
    exporter.write_private(&arguments.login).await?;
    exporter.write_identity().await?;
    let gaps = exporter.gaps();
    exporter.draft.finish()?;
    client.close().await;
    let messages = count(exporter.messages);
    terminal.result(format!(
        "Exported to {} (messages: {messages}, {summary}).",
        path.display()
    ));
    for gap in gaps {
        terminal.message(gap);
    }
    Ok(Exit::Done)
}

/// Logs in as the account or its address. Also returns the login names that this machine knows, by ID.
async fn log_in(
    terminal: &Terminal,
    global: &Global,
    arguments: &ExportArguments,
) -> Outcome<(Login, KeyFiles, BTreeMap<String, String>)> {
    let login = &arguments.login;
    if !arguments.network {
        let place = place(global, login).await?;
        let session = opening::open(terminal, &place, &login.account, Purpose::Export).await?;
        let (file, server) = place.accounts_file();
        return Ok((
            session,
            KeyFiles::of(&place, login),
            Accounts::names(&file, &server),
        ));
    }
    let owner = Owner::at_any_host(terminal, global, login).await?;
    owner.require_keys()?;
    let files = owner.key_files(global, login, owner.address()?);
    let session = owner.log_in_for_export().await?;
    owner.close().await;
    Ok((session, files, BTreeMap::new()))
}

struct Keys {
    encryption: Encryption,
    /// Whether the device has the account's keys.
    is_ready: bool,
    /// Whether another process has the device's file.
    is_shared: bool,
}

/// Uses this machine's device, and adds it if a recovery key is given.
async fn load_keys(terminal: &Terminal, client: &Client, files: &KeyFiles) -> Outcome<Keys> {
    let may_add = files.are_named || files.recovery.exists();
    if !may_add && !files.device.exists() {
        let encryption = Encryption::new(client.clone(), DeviceStore::in_memory());
        return Ok(Keys {
            encryption: encryption.map_err(keys::failure)?,
            is_ready: false,
            is_shared: false,
        });
    }
    let store = DeviceStore::open(&files.device).map_err(keys::failure)?;
    let is_shared = store.is_shared();
    let encryption = Encryption::new(client.clone(), store).map_err(keys::failure)?;
    let status = encryption.device().await.sync().await.map_err(keys::failure)?;
    let must_add = match status {
        Status::NeedsRecoveryKey => may_add,
        Status::Removed => files.are_named,
        _ => false,
    };
    if must_add {
        keys::require_exclusive(is_shared)?;
        files.add_device(terminal, &encryption, status).await?;
    }
    Ok(Keys {
        encryption,
        is_ready: must_add || status == Status::Ready,
        is_shared,
    })
}

/// Merges the conversation list, which holds the top 10,000, with the archived rooms and the complete lists
/// of friends, blocks and rooms.
async fn conversations(queries: &mut Queries) -> Outcome<(Vec<Contact>, Vec<Room>)> {
    let mut contacts = BTreeMap::<String, Contact>::new();
    let mut rooms = BTreeMap::<String, Room>::new();
    let mut list = ConversationList::including_hidden();
    let mut archived = ConversationList::archived();
    queries
        .client
        .sync_conversations(&mut list)
        .await
        .map_err(failed)?;
    queries
        .client
        .sync_conversations(&mut archived)
        .await
        .map_err(failed)?;
    let items = list.items().iter().chain(archived.items());
    for item in items.filter(|item| item.invited != Some(true)) {
        let flags = Flags {
            encrypted: item.encrypted == Some(true),
            pinned: item.pinned,
            muted: item.muted,
        };
        if let Some(id) = &item.room {
            let room = rooms.entry(id.clone()).or_default();
            room.relation = MEMBER.to_owned();
            room.flags = flags;
        } else if let Some(id) = &item.peer {
            let relation = item.contact.as_deref().unwrap_or(contact::NONE);
            let contact = contacts.entry(id.clone()).or_default();
            contact.relation = relation.to_owned();
            contact.flags = flags;
        }
    }
    for (rtype, relation) in [
        (business::ROSTER, contact::FRIEND),
        (business::BLOCK_ROSTER_LIST, contact::BLOCKED),
    ] {
        for id in queries.list(rtype).await? {
            relation.clone_into(&mut contacts.entry(id).or_default().relation);
        }
    }
    for (rtype, relation) in [
        (business::USER_ROOMS, MEMBER),
        (business::BLOCK_ROOM_LIST, contact::BLOCKED),
    ] {
        for id in queries.list(rtype).await? {
            relation.clone_into(&mut rooms.entry(id).or_default().relation);
        }
    }
    let mut contacts: Vec<Contact> = (contacts.into_iter())
        .map(|(account, contact)| Contact { account, ..contact })
        .collect();
    let mut rooms: Vec<Room> = (rooms.into_iter())
        .map(|(room, rest)| Room { room, ..rest })
        .collect();
    add_details(queries, &mut contacts, &mut rooms).await?;
    Ok((contacts, rooms))
}

async fn add_details(queries: &mut Queries, contacts: &mut [Contact], rooms: &mut [Room]) -> Outcome<()> {
    for page in contacts.chunks_mut(PAGE_SIZE as usize) {
        let ids = page.iter().map(|contact| contact.account.clone()).collect();
        let responses = queries.details(node_kind::USER_INFO, ids).await?.into_iter();
        let mut profiles: BTreeMap<_, _> = responses.filter_map(|nodes| nodes.usermap).flatten().collect();
        for contact in page {
            contact.name = profiles.remove(&contact.account).and_then(|profile| profile.name);
        }
    }
    for page in rooms.chunks_mut(PAGE_SIZE as usize) {
        let ids = page.iter().map(|room| room.room.clone()).collect();
        let responses = queries.details(node_kind::ROOM_INFO, ids).await?.into_iter();
        let details: BTreeMap<_, _> = responses.filter_map(|nodes| nodes.roommap).flatten().collect();
        for room in page {
            room.details = details.get(&room.room).map(record::to_json);
        }
    }
    Ok(())
}

struct Exporter {
    keys: Keys,
    draft: Draft,
    messages: u64,
    unreadable: u64,
    /// The private chats that may lack messages.
    incomplete: u64,
    has_identity: bool,
}

impl Exporter {
    /// Returns a sentence for each part of the account's messages that the file lacks.
    fn gaps(&self) -> Vec<String> {
        let mut gaps = Vec::new();
        if self.unreadable > 0 {
            let unreadable = count(self.unreadable);
            gaps.push(format!(
                "{unreadable} messages could not be decrypted. The file gives the reason for each."
            ));
        }
        if self.incomplete > 0 {
            let incomplete = count(self.incomplete);
            gaps.push(format!("Private chats that may lack messages: {incomplete}."));
        }
        if self.has_identity && !self.keys.is_ready {
            let text = "This device has no keys, so encrypted messages and private chats are missing. Export \
                        again with --recovery-file.";
            gaps.push(text.to_owned());
        }
        gaps
    }

    async fn write_private(&mut self, login: &LoginArguments) -> Outcome<()> {
        if !self.keys.is_ready {
            return Ok(());
        }
        let mut options = PrivateOptions::default();
        if let Some(tls) = servers::trusting_others(login.ca.as_deref())? {
            options = options.trusting(tls);
        }
        let options = (!self.keys.is_shared).then_some(options);
        let counts = private::write(&self.keys.encryption, options, &mut self.draft).await?;
        self.messages += counts.messages;
        self.incomplete = counts.incomplete;
        Ok(())
    }

    async fn write(&mut self, contacts: Vec<Contact>, rooms: Vec<Room>) -> Outcome<()> {
        let mut chats = Vec::new();
        for mut contact in contacts {
            if self.keys.is_ready
                && (contact.flags.encrypted
                    || [contact::FRIEND, contact::BLOCKED].contains(&contact.relation.as_str()))
            {
                self.add_fingerprint(&mut contact).await?;
            }
            chats.push(Chat::Peer(contact.account.clone()));
            self.draft.write(&Record::Contact(contact))?;
        }
        for room in rooms {
            chats.extend((room.relation == MEMBER).then(|| Chat::Room(room.room.clone())));
            self.draft.write(&Record::Room(room))?;
        }
        for chat in &chats {
            self.write_messages(chat).await?;
        }
        Ok(())
    }

    /// Leaves out a fingerprint that has changed or whose record is invalid.
    async fn add_fingerprint(&self, contact: &mut Contact) -> Outcome<()> {
        let mut device = self.keys.encryption.device().await;
        match device.contact(&contact.account).await {
            Ok(Some(known)) if known.trust != Trust::Changed => {
                contact.verified = known.trust == Trust::Verified;
                contact.fingerprint = Some(known.fingerprint);
            }
            Err(error) if error.is_transient() => return Err(failed(error)),
            _ => {}
        }
        Ok(())
    }

    /// Comes last, so that the vault holds the identities that the export has pinned.
    async fn write_identity(&mut self) -> Outcome<()> {
        let mut device = self.keys.encryption.device().await;
        let exported = device.export_identity().await.map_err(failed)?;
        let Some(exported) = exported else {
            return Ok(());
        };
        self.has_identity = true;
        let fingerprint = device.fingerprint().filter(|_| self.keys.is_ready);
        let data = BASE64_STANDARD.encode(exported);
        self.draft.write(&Record::Identity { fingerprint, data })
    }

    async fn write_messages(&mut self, chat: &Chat) -> Outcome<()> {
        let mut before = None;
        loop {
            let page = match self.keys.encryption.history_page(chat, before, PAGE_SIZE).await {
                Ok(page) => page,
                Err(error) => {
                    let code = error.rejection().and_then(|rejection| rejection.code());
                    let has_left = matches!(chat, Chat::Room(_)) && code == Some(ErrorCode::PermissionDenied);
                    return if has_left { Ok(()) } else { Err(failed(error)) };
                }
            };
            let lowest = page.messages.iter().filter_map(|item| item.message.mid).min();
            for item in page.messages {
                let message = Message::of(chat, item);
                self.messages += 1;
                self.unreadable += u64::from(message.unreadable.is_some());
                self.draft.write(&Record::Message(Box::new(message)))?;
            }
            if !page.more {
                return Ok(());
            }
            if lowest.is_none() || before.is_some_and(|before| lowest >= Some(before)) {
                return Err(failed("the server's history does not advance"));
            }
            before = lowest;
        }
    }
}
