//! Sets up this machine as a device of an account's encryption identity.

use super::traces::DEVICE_FILE;
use super::{Place, file_name, password};
use crate::arguments::LoginArguments;
use crate::failure::{Failure, Outcome};
use crate::terminal::{Terminal, sanitize};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use tim_catalogue::command_line;
use tim_client::encryption::{Encryption, RecoveryKey, Status};
use tim_client::recovery::SavedKey;
use tim_local::file::{Readers, read_optional, write_atomically};

/// The name in the account's list of devices.
pub(super) const DEVICE_NAME: &str = "tim chat";
const KEY_REMEDY: &str = "pass an existing file with --recovery-file";

/// The files with an account's secrets.
pub(super) struct KeyFiles {
    pub(super) device: PathBuf,
    pub(super) recovery: PathBuf,
    /// Whether an option names one of them.
    pub(super) are_named: bool,
}

pub(super) fn failure(error: impl Display) -> Failure {
    Failure::new(&command_line::ENCRYPTION_FAILED, sanitize(&error.to_string()))
}

/// Refuses to create keys that could not be saved.
pub(super) fn require_exclusive(is_shared: bool) -> Outcome<()> {
    if is_shared {
        let failure = failure("another tim process has this device's key file open");
        return Err(failure.remedy("exit that process, or use another --device-file"));
    }
    Ok(())
}

/// Returns `stored`, or prompts for the recovery key.
pub(super) async fn require_key(
    terminal: &Terminal,
    stored: Option<RecoveryKey>,
    cause: &str,
) -> Outcome<RecoveryKey> {
    match stored {
        Some(key) => Ok(key),
        None => Ok(prompt_for_key(terminal, cause).await?.key),
    }
}

pub(super) async fn prompt_for_key(terminal: &Terminal, cause: &str) -> Outcome<SavedKey> {
    let typed = password::prompt(terminal, &format!("Recovery key ({cause}):")).await?;
    let missing = || failure(format!("{cause}, and no recovery key was given")).remedy(KEY_REMEDY);
    typed.ok_or_else(missing)?.parse().map_err(failure)
}

/// Reads a key, with or without hosts, if its file exists.
pub(super) fn read_key(path: &Path) -> Outcome<Option<SavedKey>> {
    let Some(bytes) = read_optional(path).map_err(|error| Failure::unexpected(&error))? else {
        return Ok(None);
    };
    let key = String::from_utf8_lossy(&bytes).parse();
    key.map(Some)
        .map_err(|error| failure(format!("{}: {error}", path.display())))
}

impl KeyFiles {
    pub(super) fn of(place: &Place, login: &LoginArguments) -> Self {
        let device = || place.account_directory(&login.account).join(DEVICE_FILE);
        let recovery = || format!("{}.recovery", file_name(&login.account)).into();
        Self {
            device: login.device_file.clone().unwrap_or_else(device),
            recovery: login.recovery_file.clone().unwrap_or_else(recovery),
            are_named: login.device_file.is_some() || login.recovery_file.is_some(),
        }
    }

    /// Reads the recovery key, if its file exists.
    pub(super) fn recovery_key(&self) -> Outcome<Option<RecoveryKey>> {
        Ok(read_key(&self.recovery)?.map(|saved| saved.key))
    }

    /// Creates the account's identity, or adds this device to it.
    pub(super) async fn set_up(
        &self,
        terminal: &Terminal,
        encryption: &Encryption,
        is_shared: bool,
    ) -> Outcome<()> {
        let status = encryption.device().await.sync().await.map_err(failure)?;
        if status == Status::Ready {
            return Ok(());
        }
        require_exclusive(is_shared)?;
        if status != Status::NotSetUp {
            return self.add_device(terminal, encryption, status).await;
        }
        let key = match self.recovery_key()? {
            Some(key) => {
                terminal.message(format!("Using the recovery key in {}.", self.recovery.display()));
                key
            }
            None => self.generate(terminal)?,
        };
        let mut device = encryption.device().await;
        device.create(&key, DEVICE_NAME).await.map_err(failure)
    }

    /// Adds this device to an existing identity.
    pub(super) async fn add_device(
        &self,
        terminal: &Terminal,
        encryption: &Encryption,
        status: Status,
    ) -> Outcome<()> {
        // A key file that happens to be here must not undo a removal.
        let stored = match status {
            Status::Removed if !self.are_named => None,
            _ => self.recovery_key()?,
        };
        let cause = match status {
            Status::Removed => "this device was removed from the account",
            _ => "the account already uses encryption on another device",
        };
        let key = require_key(terminal, stored, cause).await.map_err(|failure| {
            failure.remedy(format!(
                "{KEY_REMEDY}; if the key is lost, use tim chat --encrypt --reset-identity"
            ))
        })?;
        let mut device = encryption.device().await;
        let added = device.add_device(&key, DEVICE_NAME).await;
        added.map_err(failure)?;
        terminal.message("This device was added to the account.");
        Ok(())
    }

    /// Replaces the account's identity with a new one.
    pub(super) async fn reset(
        &self,
        terminal: &Terminal,
        encryption: &Encryption,
        is_shared: bool,
    ) -> Outcome<()> {
        require_exclusive(is_shared)?;
        if self.recovery.exists() {
            let observed = format!("--reset-identity would overwrite {}", self.recovery.display());
            return Err(failure(observed)
                .remedy("omit --reset-identity to use that key, or name a new file with --recovery-file"));
        }
        let key = self.generate(terminal)?;
        let mut device = encryption.device().await;
        device.reset(&key, DEVICE_NAME).await.map_err(failure)?;
        terminal.message("Your identity was reset. Your contacts must accept it.");
        Ok(())
    }

    /// Saves a new key before anything depends on it.
    pub(super) fn generate(&self, terminal: &Terminal) -> Outcome<RecoveryKey> {
        let key = RecoveryKey::generate();
        write_atomically(&self.recovery, format!("{key}\n").as_bytes(), Readers::Owner).map_err(|error| {
            failure(crate::failure::chain(&error)).remedy("name a writable file with --recovery-file")
        })?;
        terminal.message(format!(
            "Recovery key written to {}. Keep it elsewhere: new devices need it.",
            self.recovery.display()
        ));
        Ok(key)
    }
}
