//! The commands that prompt for a secret: changing the password, deleting the account and removing a device.

use super::Session;
use crate::chat::password::Hidden;
use tim_client::private::PrivateOptions;
use tim_client::wire::TimAck;

pub(super) enum Question {
    /// The password, or the account's name if the password was generated.
    Deletion,
    NewPassword,
    RepeatPassword(String),
    /// For removing the device with this ID.
    RecoveryKey(String),
}

pub(super) struct Prompt {
    question: Question,
    _hidden: Option<Hidden>,
}

impl Session<'_> {
    pub(super) fn ask(&mut self, question: Question, text: &str) {
        let is_secret = !(matches!(question, Question::Deletion) && self.password.is_generated);
        self.prompt = Some(Prompt {
            question,
            _hidden: is_secret.then(Hidden::begin).flatten(),
        });
        self.note(text);
    }

    pub(super) fn ask_new_password(&mut self) {
        self.ask(Question::NewPassword, "New password (empty to cancel):");
    }

    pub(super) fn ask_deletion(&mut self) {
        self.note(
            "This permanently deletes your account and the messages that you sent. tim export saves a copy.",
        );
        self.note("Private contacts keep your messages, and so does anyone who has saved a copy.");
        let proof = if self.password.is_generated {
            self.name.clone()
        } else {
            "your password".to_owned()
        };
        self.ask(
            Question::Deletion,
            &format!("Type {proof} to confirm (empty to cancel):"),
        );
    }

    /// Handles the line that follows a prompt.
    pub(super) async fn answer(&mut self, line: &str) {
        let Some(question) = self.prompt.take().map(|prompt| prompt.question) else {
            return;
        };
        match question {
            _ if line.is_empty() => self.note("cancelled"),
            Question::Deletion if !self.password.is_generated => self.delete_account(line).await,
            Question::Deletion if line.trim() == self.name => {
                self.delete_account(&self.password.text.clone()).await;
            }
            Question::Deletion => self.note("that is not the account's name; nothing was deleted"),
            Question::NewPassword => self.ask(Question::RepeatPassword(line.to_owned()), "Repeat it:"),
            Question::RepeatPassword(first) if first != line => {
                self.note("the passwords differ; nothing was changed");
            }
            Question::RepeatPassword(new) => {
                match self.client.change_password(&self.password.text, &new).await {
                    Ok(()) => self.is_changing_password = true,
                    Err(error) => self.note(&format!("the password was not changed: {error}")),
                }
            }
            Question::RecoveryKey(device) => match line.trim().parse() {
                Ok(key) => self.remove_device(&key, &device).await,
                Err(error) => self.note(&format!("cannot remove the device: {error}")),
            },
        }
    }

    /// Ends the chat after a change, because the client would reconnect with the old password.
    pub(super) fn password_changed(&mut self, ack: &TimAck) {
        self.is_changing_password = false;
        self.is_logged_out = ack.ok;
        if ack.ok {
            return self.note("password changed; start tim chat again to log in with it");
        }
        let info = ack.error.clone().and_then(|error| error.info).unwrap_or_default();
        self.note(&format!("the password was not changed: {info}"));
    }

    async fn delete_account(&mut self, password: &str) {
        let name = &self.name;
        let options = PrivateOptions::default();
        let result = match &self.keys {
            Some(keys) => keys.encryption.delete_account(name, password, options).await,
            None => (self.client.delete_account(name, password).await).map(|()| Vec::new()),
        };
        let unreached = match result {
            Ok(urls) => urls,
            Err(error) => return self.note(&format!("deletion failed: {error}")),
        };
        self.is_logged_out = true;
        self.note("your account was deleted");
        for url in unreached {
            self.note(&format!(
                "cannot delete your mailboxes at {url}; they will expire"
            ));
        }
        if let Err(error) = self.traces.erase_device() {
            self.note(&crate::failure::chain(&error));
        }
    }
}
