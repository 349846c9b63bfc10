//! The commands for friend requests and blocks, and for changing the peer.

use super::Session;
use super::address::abbreviate;
use super::selection::Selection;
use crate::chat::command::ContactLine;
use crate::chat::network;
use std::time::Duration;
use tim_client::encryption::Error;
use tim_client::messenger::ConversationList;
use tim_client::network::read_address;
use tim_client::wire::extension::contact;

pub(super) const NO_PEER: &str = "no conversation is selected; use /chat ACCOUNT, /room join ID or /requests";

/// The chat shows nothing while it waits for the list.
const LIST_WAIT_MAX: Duration = Duration::from_secs(5);

impl Session<'_> {
    pub(super) fn has_peer(&self) -> bool {
        !self.peer_node.is_empty()
    }

    pub(super) async fn contact_command(&mut self, line: ContactLine) {
        let result = match line {
            ContactLine::Requests => {
                self.list_invitations().await;
                self.list_requests().await
            }
            ContactLine::Chat(name) => return self.chat_with(&name).await,
            ContactLine::Block(name) => self.block(&name.unwrap_or_else(|| self.peer.clone())).await,
            ContactLine::Unblock(name) => self.remove(&name, &[contact::BLOCKED], "block").await,
            ContactLine::Decline(name) => {
                self.remove(&name, &[contact::INCOMING, contact::OUTGOING], "friend request")
                    .await
            }
        };
        if let Err(error) = result {
            self.note(&error.to_string());
        }
    }

    /// Returns each listed account with its relationship. The list reflects the changes that were sent
    /// before.
    async fn contacts(&self) -> Result<Vec<(String, String)>, Error> {
        let mut list = ConversationList::including_hidden();
        self.client.sync_conversations(&mut list).await?;
        let items = list.items().iter();
        Ok(items
            .filter_map(|item| item.peer.clone().zip(item.contact.clone()))
            .collect())
    }

    async fn is_any_of(&self, account: &str, states: &[&str]) -> Result<bool, Error> {
        let mut contacts = self.contacts().await?.into_iter();
        Ok(contacts.any(|(peer, state)| peer == account && states.contains(&state.as_str())))
    }

    /// Returns whether the list shows the own request to the peer. A host does not acknowledge one.
    pub(super) async fn has_friend_request(&self) -> bool {
        let listed = self.is_any_of(&self.peer_node, &[contact::FRIEND, contact::OUTGOING]);
        matches!(tokio::time::timeout(LIST_WAIT_MAX, listed).await, Ok(Ok(true)))
    }

    async fn list_requests(&self) -> Result<(), Error> {
        let mut contacts = self.contacts().await?;
        contacts.retain(|(_, state)| state == contact::INCOMING || state == contact::OUTGOING);
        if contacts.is_empty() {
            self.note("no open friend requests");
        }
        for (account, state) in &contacts {
            let name = self.accounts.of(account);
            self.note(&if state == contact::INCOMING {
                format!("request from {name}; answer with /chat, /decline or /block")
            } else {
                format!("request to {name}; /decline withdraws it")
            });
        }
        Ok(())
    }

    async fn block(&mut self, name: &str) -> Result<(), Error> {
        let account = self.resolve(name).await;
        self.client.block(&account).await?;
        // A refusal arrives as an acknowledgement.
        if self.is_any_of(&account, &[contact::BLOCKED]).await? {
            self.stop_writing_to(&account);
            self.note(&format!("blocked {name}; /unblock undoes it"));
        }
        Ok(())
    }

    /// Removes a request or a block. The same operation would end a friendship, so the state is checked
    /// first.
    async fn remove(&mut self, name: &str, states: &[&str], what: &str) -> Result<(), Error> {
        let account = self.resolve(name).await;
        // Lines can also wait for a request that the other side has declined.
        if states.contains(&contact::OUTGOING) && !self.is_any_of(&account, &[contact::FRIEND]).await? {
            self.stop_writing_to(&account);
        }
        if !self.is_any_of(&account, states).await? {
            self.note(&format!("there is no {what} with {name}"));
            return Ok(());
        }
        self.client.remove_friend(&account).await?;
        if !self.is_any_of(&account, states).await? {
            self.note(&format!("removed the {what} with {name}"));
        }
        Ok(())
    }

    fn stop_writing_to(&mut self, account: &str) {
        if account == self.peer_node {
            self.set_peer(String::new(), String::new());
        }
        self.discard_lines(account);
    }

    /// Makes an account the peer, which sends it a friend request or accepts its own.
    async fn chat_with(&mut self, name: &str) {
        self.selection = Selection::Failed;
        let mut shown = name.to_owned();
        let account = if self.address.is_some() {
            let target = self.accounts.node(name).to_owned();
            let found = network::look_up(&self.client, &target).await;
            let (Some(found), Some(own)) = (self.report(found), &mut self.address) else {
                return;
            };
            own.peer_hosts = found.hosts.len();
            let address = read_address(&target).unwrap_or_default();
            self.accounts.learn(&address, &abbreviate(&address));
            shown = self.accounts.of(&address);
            address
        } else {
            self.resolve(name).await
        };
        if account == self.client.node() {
            return self.note("that is your own account");
        }
        self.note(&format!("now chatting with {shown}"));
        self.select(None);
        if account != self.peer_node {
            self.set_peer(shown, account);
            self.queue_kept();
            self.befriend().await;
            self.start_encryption().await;
        }
    }

    /// The lines that were typed for the earlier peer still go to it.
    fn set_peer(&mut self, name: String, account: String) {
        self.transcript.release();
        self.peer = name;
        self.peer_node = account;
        self.peer_is_missing = false;
        self.missing_said = false;
        self.friends_said = false;
        self.peer_refuses = false;
        if let Some(keys) = &mut self.keys {
            keys.change_peer();
        }
    }
}
