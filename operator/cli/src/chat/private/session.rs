//! The loop of a private chat: typed lines, and the changes of the contacts.

use super::command::{self, Command};
use super::failure;
use super::screen::{self, Transcript};
use crate::chat::ended;
use crate::chat::traces::Traces;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::{Colour, Painted, Terminal, sanitize};
use std::collections::HashMap;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_client::encryption::{Encryption, e2ee};
use tim_client::private::{
    Contact, ContactState, Message, PrivateContacts, PrivateEvent, PrivateEvents, inspect, is_invitation,
};
use tim_client::{Event, Events};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::time::{Instant, sleep};

/// How long pending messages are retried after the input has ended.
const FINISH_MAX: Duration = Duration::from_secs(30);
const FINISH_INTERVAL: Duration = Duration::from_millis(500);
/// How often shown messages are marked as read. Each mark is an entry in the mailbox.
const MARK_READ_INTERVAL: Duration = Duration::from_secs(5);
const NO_CONTACT: &str = "no contact is selected; use /invite NAME, /accept INVITATION or /chat CONTACT";
const KEPT: &str = "your pending messages are kept; run tim chat --private again on this device to send them";

/// The failure of one command, which is shown and does not end the chat.
type Attempt<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(super) struct Session<'a> {
    terminal: &'a Terminal,
    encryption: &'a Encryption,
    contacts: PrivateContacts,
    /// The ID of the contact that lines go to.
    selected: Option<String>,
    transcript: Transcript,
    /// The contacts as they were last reported, by ID.
    known: HashMap<String, Contact>,
    /// The last error that was reported for each contact.
    errors: HashMap<String, String>,
}

impl<'a> Session<'a> {
    pub(super) fn new(terminal: &'a Terminal, encryption: &'a Encryption, contacts: PrivateContacts) -> Self {
        Self {
            terminal,
            encryption,
            contacts,
            selected: None,
            transcript: Transcript::default(),
            known: HashMap::new(),
            errors: HashMap::new(),
        }
    }

    pub(super) async fn run(
        mut self,
        peer: Option<&str>,
        mut events: Events,
        mut changes: PrivateEvents,
        traces: &Traces,
    ) -> Outcome {
        // The client reads no response unless its events are consumed.
        let mut closed = tokio::spawn(async move {
            loop {
                if let Event::Closed(reason) = events.next().await? {
                    return Some(reason);
                }
            }
        });
        let listed = self.contacts.list().await.into_iter();
        self.known = listed.map(|contact| (contact.id.clone(), contact)).collect();
        let first = match peer {
            Some(invitation) if is_invitation(invitation) => Command::Accept { invitation, name: "" },
            Some(contact) => Command::Chat(contact),
            None => Command::Contacts,
        };
        self.obey(first).await.map_err(failure)?;
        let mut input = BufReader::new(tokio::io::stdin()).lines();
        let mut marks = tokio::time::interval(MARK_READ_INTERVAL);
        let has_quit = loop {
            tokio::select! {
                line = input.next_line() => match line {
                    Ok(Some(line)) if line.trim().is_empty() => {}
                    Ok(Some(line)) => {
                        self.terminal.erase_typed(&line);
                        match command::read(&line) {
                            Command::Quit => break true,
                            command => self.typed(command).await,
                        }
                    }
                    // Treat a read error as the end of the input.
                    Ok(None) | Err(_) => break false,
                },
                Some(change) = changes.next() => self.changed(change).await,
                reason = &mut closed => {
                    let Ok(Some(reason)) = reason else { return Ok(Exit::Done) };
                    // The background task must end first, or it could save an erased device again.
                    drop(self.contacts);
                    while changes.next().await.is_some() {}
                    return ended(&reason, self.encryption.client(), traces);
                }
                _ = marks.tick() => self.mark_read().await,
            }
        };
        drop(changes);
        self.finish(has_quit && self.terminal.can_ask()).await
    }

    async fn typed(&mut self, command: Command<'_>) {
        let text = match command {
            Command::Text(text) => Some(text),
            _ => None,
        };
        let Err(error) = self.obey(command).await else {
            return;
        };
        self.note(&match (text, error.downcast_ref()) {
            (Some(text), Some(e2ee::Error::Host(_))) => format!("queued, but not saved: {text} ({error})"),
            (Some(text), _) => format!("not sent: {text} ({error})"),
            (None, _) => error.to_string(),
        });
    }

    async fn obey(&mut self, command: Command<'_>) -> Attempt {
        if matches!(
            command,
            Command::Invite(_) | Command::Accept { .. } | Command::Chat(_)
        ) {
            // If the command fails, the next line must not go to the earlier contact.
            self.mark_read().await;
            self.selected = None;
        }
        match command {
            Command::Invite(name) => self.invite(name).await?,
            Command::Accept { invitation, name } => {
                let inviter = inspect(invitation)?;
                self.note(&format!("accepting an invitation at {}", inviter.url));
                let contact = self.contacts.accept(invitation, name).await?;
                self.select(&contact).await?;
            }
            Command::Contacts => {
                if self.encryption.client().is_connected() {
                    self.contacts.sync().await?;
                }
                let contacts = self.contacts.list().await;
                contacts
                    .iter()
                    .for_each(|contact| self.note(&screen::summary(contact)));
                if self.selected.is_none() {
                    self.note(NO_CONTACT);
                }
            }
            Command::Chat(contact) => self.select(contact).await?,
            Command::Block(contact) => {
                let contact = screen::find(self.contacts.list().await, contact)?;
                self.contacts.block(&contact.id).await?;
                self.report_contacts().await;
            }
            Command::Help => command::HELP.iter().for_each(|line| self.note(line)),
            Command::Wrong(why) => self.note(&why),
            command => self.obey_for_contact(command).await?,
        }
        Ok(())
    }

    async fn obey_for_contact(&mut self, command: Command<'_>) -> Attempt {
        let contact = self.current().await.ok_or(NO_CONTACT)?;
        let contacts = &self.contacts;
        let id = &contact.id;
        let message = match command {
            Command::Text(text) => contacts.send(id, text, None).await?,
            Command::Edit(number, text) => contacts.edit(id, &self.transcript.own_id(number)?, text).await?,
            Command::Back(number) => contacts.revoke(id, &self.transcript.own_id(number)?).await?,
            Command::History(count) => {
                for message in contacts.history(id, None, count as usize).await? {
                    let line = self.transcript.show(screen::name(&contact), message);
                    self.print(&line);
                }
                return Ok(());
            }
            Command::Name(name) => {
                contacts.rename(id, name).await?;
                self.note(&format!("{id} is now shown as {name}, on your devices only"));
                return Ok(());
            }
            Command::Move => {
                contacts.move_here(id).await?;
                self.note(&format!(
                    "{} will write to a new mailbox on this cluster",
                    screen::name(&contact)
                ));
                return Ok(());
            }
            Command::Verify => {
                let own = self.encryption.device().await.fingerprint();
                self.note(&format!("your fingerprint: {}", own.unwrap_or_default()));
                self.note(&screen::identity(&contact).unwrap_or_else(|| screen::state(&contact)));
                return Ok(());
            }
            _ => return Ok(()),
        };
        self.show(&contact, message);
        Ok(())
    }

    async fn invite(&mut self, name: &str) -> Attempt {
        let invitation = self.contacts.invite(name).await?;
        let expiry = jiff::Timestamp::from_millisecond(i64::try_from(invitation.expires_ms)?)?;
        self.note(&format!(
            "give this invitation to one person, through a channel that you trust; it works once, until {}",
            expiry.strftime("%F %R UTC")
        ));
        self.terminal.result(&invitation.text);
        self.select(&invitation.contact).await
    }

    /// Makes a contact the one that lines go to, and shows its unread messages.
    async fn select(&mut self, text: &str) -> Attempt {
        if screen::find(self.contacts.list().await, text).is_err() {
            // Another device may just have added it.
            self.contacts.sync().await?;
        }
        let contact = screen::find(self.contacts.list().await, text)?;
        self.note(&format!("now chatting with {}", screen::name(&contact)));
        if contact.name.is_empty() {
            self.note("/name NAME names this contact, and /verify shows the fingerprints");
        }
        self.known.insert(contact.id.clone(), contact.clone());
        self.selected = Some(contact.id.clone());
        self.transcript = Transcript::default();
        if contact.state != ContactState::Active {
            self.note(&screen::state(&contact));
        }
        self.catch_up().await;
        Ok(())
    }

    /// Polls the selected contact, and shows its unread messages and the changes of those that were shown.
    async fn catch_up(&mut self) {
        let Some(id) = self.selected.clone() else {
            return;
        };
        if let Err(error) = self.contacts.poll(&id).await {
            self.report_error(id.clone(), &error.to_string());
        }
        self.report_contacts().await;
        let (Some(contact), Ok(messages)) = (
            self.current().await,
            self.contacts.history(&id, None, usize::MAX).await,
        ) else {
            return;
        };
        let received = messages
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, message)| !message.own && !message.revoked);
        let first_unread = received
            .take(contact.unread)
            .last()
            .map_or(messages.len(), |(index, _)| index);
        for (index, message) in messages.into_iter().enumerate() {
            if index >= first_unread || message.pending || self.transcript.contains(&message.id) {
                self.show(&contact, message);
            }
        }
    }

    async fn changed(&mut self, change: PrivateEvent) {
        match change {
            PrivateEvent::Message { contact, message } if self.selected.as_ref() == Some(&contact) => {
                self.errors.remove(&contact);
                self.report_contacts().await;
                // The event may be older than what a command has shown since.
                let history = self
                    .contacts
                    .history(&contact, None, usize::MAX)
                    .await
                    .unwrap_or_default();
                let latest = history.into_iter().rfind(|latest| latest.id == message.id);
                if let (Some(contact), Some(message)) = (self.current().await, latest) {
                    self.show(&contact, message);
                }
            }
            PrivateEvent::Failed { contact, error } => self.report_error(contact, &error.to_string()),
            _ => self.report_contacts().await,
        }
    }

    /// Reports removed contacts, changed states, and new messages of the contacts that are not selected.
    async fn report_contacts(&mut self) {
        let mut earlier = std::mem::take(&mut self.known);
        for contact in self.contacts.list().await {
            let before = earlier.remove(&contact.id);
            if before.as_ref().map(|before| (before.state, before.incomplete))
                != Some((contact.state, contact.incomplete))
            {
                self.note(&screen::state(&contact));
            }
            if contact.unread > before.map_or(0, |before| before.unread)
                && self.selected.as_ref() != Some(&contact.id)
            {
                let name = screen::name(&contact);
                self.note(&format!(
                    "{} unread from {name}; /chat {name} shows them",
                    contact.unread
                ));
            }
            self.known.insert(contact.id.clone(), contact);
        }
        for (id, contact) in earlier {
            let name = screen::name(&contact);
            if self.contacts.history(&id, None, 0).await.is_ok() {
                self.note(&format!("{name} is hidden while you block that account"));
            } else {
                self.note(&format!("blocked and deleted {name}"));
            }
            self.selected.take_if(|selected| *selected == id);
        }
    }

    fn report_error(&mut self, contact: String, error: &str) {
        let name = self.known.get(&contact).map_or(contact.as_str(), screen::name);
        let text = format!("{name}: {error}; retrying");
        if self.errors.insert(contact, text.clone()).as_ref() != Some(&text) {
            self.note(&text);
        }
    }

    /// Marks the selected contact's messages as read, once the newest one was shown.
    async fn mark_read(&self) {
        let is_shown = |contact: &Contact| {
            contact
                .last
                .as_ref()
                .is_some_and(|last| self.transcript.contains(&last.id))
        };
        if let Some(contact) = self
            .current()
            .await
            .filter(|contact| contact.unread > 0 && is_shown(contact))
        {
            // They stay unread if this fails.
            self.contacts.mark_read(&contact.id).await.ok();
        }
    }

    /// Waits for the pending messages, unless a person is waiting.
    async fn finish(&mut self, is_interactive: bool) -> Outcome {
        let deadline = Instant::now() + FINISH_MAX;
        loop {
            self.catch_up().await;
            self.mark_read().await;
            let contacts = self.known.values().filter(|contact| contact.pending > 0);
            let (pending, may_succeed) = contacts.fold((0, false), |(pending, may_succeed), contact| {
                let is_open = matches!(contact.state, ContactState::Active | ContactState::Accepting);
                (pending + contact.pending, may_succeed || is_open)
            });
            if pending == 0 {
                return Ok(Exit::Done);
            }
            if is_interactive || !may_succeed {
                self.note(KEPT);
                return Ok(Exit::Done);
            }
            if Instant::now() >= deadline {
                let observed = format!(
                    "{pending} messages could not be sent in {} s",
                    FINISH_MAX.as_secs()
                );
                return Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
                    .remedy(KEPT)
                    .exit(Exit::TimedOut));
            }
            sleep(FINISH_INTERVAL).await;
        }
    }

    async fn current(&self) -> Option<Contact> {
        let mut contacts = self.contacts.list().await.into_iter();
        contacts.find(|contact| self.selected.as_ref() == Some(&contact.id))
    }

    fn show(&mut self, contact: &Contact, message: Message) {
        if let Some(line) = self.transcript.update(screen::name(contact), message) {
            self.print(&line);
        }
    }

    fn print(&self, (line, remark): &(String, String)) {
        let remark = Painted::new(sanitize(remark), Colour::Quiet);
        self.terminal.result(format!("{}{remark}", sanitize(line)));
    }

    fn note(&self, text: &str) {
        self.terminal.message(format!("· {}", sanitize(text)));
    }
}
