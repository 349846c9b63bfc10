//! A chat as the account's address: finding the peer, and private names for addresses and rooms.

use super::encrypted::{Keys, NO_KEYS};
use super::selection::Selection;
use super::{MARK_READ_MAX, Session, Start};
use crate::arguments::{ChatArguments, Global};
use crate::chat::command::NameLine;
use crate::chat::network::{self, AddressSession};
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use tim_client::Confirm;
use tim_client::encryption::{Encryption, e2ee};
use tim_client::network::{display_address, is_address, is_meant_as_address, read_address};

/// The additional state of a session that is logged in as an address.
pub(super) struct AddressChat {
    /// The names of the own hosts: the first, and the standby.
    pub(super) hosts: [String; 2],
    /// The number of the peer's hosts.
    pub(super) peer_hosts: usize,
    /// The friend request is stored or under way. A repetition would be a new event on every host.
    pub(super) has_asked: bool,
    /// A host has stored or refused it. Repeating it after a reconnect would reveal the peer's block, or lift
    /// the user's own.
    pub(super) is_answered: bool,
}

pub(in crate::chat) async fn run(terminal: &Terminal, global: &Global, arguments: &ChatArguments) -> Outcome {
    let login = &arguments.login;
    let text = arguments.peer.as_deref();
    if let Some(address) = text.filter(|text| is_meant_as_address(text)) {
        read_address(address).map_err(network::failure)?;
    }
    if arguments.reset_identity {
        return Err(
            Failure::usage("an address is its key, so --reset-identity does not apply")
                .remedy("create a new address with another account"),
        );
    }
    let AddressSession {
        place,
        key_files,
        encryption,
        login: session,
        hosts,
    } = if arguments.recover {
        network::recover(terminal, global, login).await?
    } else {
        network::open_address(terminal, global, login, Confirm::OnReceipt, false).await?
    };

    let mut peer_node = String::new();
    let mut peer_hosts = 0;
    if let Some(text) = text {
        let target = target(&encryption, text).await?;
        peer_node = read_address(&target).map_err(network::failure)?;
        if peer_node == session.client.node() {
            return Err(network::failed("PEER is your own address").remedy("give a contact's address"));
        }
        peer_hosts = network::look_up(&session.client, &target).await?.hosts.len();
    }
    let own = abbreviate(session.client.node());
    terminal.message(format!("{} · you are {own} · /help lists commands", place.shown));
    let start = Start {
        name: &login.account,
        peer: abbreviate(&peer_node),
        peer_node,
        login: session,
        key_files,
        keys: Some(Keys::new(encryption, true)),
        address: Some(AddressChat {
            hosts,
            peer_hosts,
            has_asked: false,
            is_answered: false,
        }),
    };
    Session::start(terminal, &place, start).await
}

/// Returns the address or invitation that `text` is, or is the private name of.
async fn target(encryption: &Encryption, text: &str) -> Outcome<String> {
    if read_address(text).is_ok() {
        return Ok(text.to_owned());
    }
    let device = encryption.device().await;
    let mut names = device.names();
    names.retain(|account, name| *name == text && is_address(account));
    match names.into_keys().collect::<Vec<_>>()[..] {
        [address] => Ok(address.to_owned()),
        _ => Err(
            network::failed(format!("\"{text}\" is not the name of exactly one address"))
                .remedy("chat with the address, and name it there with /name NAME"),
        ),
    }
}

/// Keeps 60 bits of an address's checksummed form.
pub(super) fn abbreviate(address: &str) -> String {
    let shown = display_address(address);
    let start = shown.get(..13);
    let end = shown.get(59..);
    start
        .zip(end)
        .map_or_else(|| address.to_owned(), |(start, end)| format!("{start}…{end}"))
}

impl Session<'_> {
    /// Reads the private names from the device's copy of the vault.
    pub(super) async fn load_names(&mut self) {
        let Some(keys) = &self.keys else {
            return;
        };
        let device = keys.encryption.device().await;
        let names = device.names().into_iter();
        self.accounts.private = names.map(|(id, name)| (id.to_owned(), name.to_owned())).collect();
        if self.address.is_some() {
            self.peer = self.accounts.of(&self.peer_node);
        }
    }

    /// Reads the private names after another device has changed the vault. The next start repeats a failure.
    pub(super) async fn reload_names(&mut self) {
        if let Some(keys) = &self.keys {
            // This reads the vault. A sync could write it, and so notify the other device in turn.
            let read = async { keys.encryption.device().await.devices().await };
            tokio::time::timeout(MARK_READ_MAX, Box::pin(read)).await.ok();
        }
        self.load_names().await;
    }

    pub(super) async fn name_command(&mut self, line: NameLine) {
        let Some(encryption) = self.keys.as_ref().map(|keys| keys.encryption.clone()) else {
            return self.note(NO_KEYS);
        };
        let NameLine::Set { account, name } = line else {
            if self.accounts.private.is_empty() {
                self.note("no names yet; /name NAME names the contact that you chat with");
            }
            let names = self.accounts.private.iter();
            return names.for_each(|(id, name)| self.note(&format!("{name}: {}", display_address(id))));
        };
        let id = match account {
            Some(account) => self.resolve(&account).await,
            None => self.peer_node.clone(),
        };
        // The ID of an address's room starts with its founder's address.
        if self.address.is_some() && !id.get(..56).is_some_and(is_address) {
            return self.note(&format!(
                "{id} is not an address or a room; use /name [ACCOUNT] NAME"
            ));
        }
        let result = encryption.device().await.set_name(&id, &name).await;
        self.load_names().await;
        let id = display_address(&id);
        self.note(&match result {
            Ok(()) if name.is_empty() => format!("removed the name of {id}"),
            Ok(()) => format!("{id} is now shown as {name}, on your devices only"),
            Err(error) => format!("/name: {error}"),
        });
    }

    /// Switches to a room of an address, which only its founder can add members to.
    pub(super) async fn enter_room(&mut self, room: &str) {
        self.selection = Selection::Failed;
        match self.pin_room(room).await {
            Ok(()) => {
                self.note(&format!("now chatting in room {}", self.accounts.of(room)));
                self.select(Some(room));
            }
            Err(error) => self.note(&format!(
                "cannot enter the room; ask its founder to add you ({error})"
            )),
        }
    }

    /// Founds the continuation of a room, and switches to it.
    pub(super) async fn continue_room(&mut self, earlier: &str) {
        let Some(keys) = self.keys.as_ref().filter(|_| self.address.is_some()) else {
            return self.note("only a room across clusters can be continued; start the chat with --network");
        };
        match keys.encryption.continue_room(earlier).await {
            Ok(continuation) => {
                for account in &continuation.left_out {
                    let name = self.accounts.of(account);
                    self.note(&format!(
                        "{name} has no usable keys and was left out; try /room add later"
                    ));
                }
                self.enter_room(&continuation.room).await;
            }
            Err(error) => {
                self.selection = Selection::Failed;
                self.note(&format!("cannot continue the room: {error}"));
            }
        }
    }

    /// Records a room and its members in the vault, from which a forced move restores it.
    pub(super) async fn pin_room(&self, room: &str) -> Result<(), e2ee::Error> {
        if let Some(keys) = &self.keys {
            keys.encryption.device().await.members(room).await?;
        }
        Ok(())
    }
}
