//! What this machine keeps of an account, which a removal of the device or a deletion erases.

use super::export::archive;
use crate::failure::Failure;
use std::path::PathBuf;
use tim_catalogue::protocol::DEVICE_REMOVED;
use tim_local::file::{FileError, remove_file, remove_folder};

/// The subdirectory with the lines that wait for their recipients.
pub(super) const KEPT_LINES: &str = "outbox";

/// The recovery key and the generated password are not among them, because the user may have no other copy.
pub(super) struct Traces {
    /// The account's directory on this machine.
    pub(super) directory: PathBuf,
    /// The device's keys, with its private chats.
    pub(super) device: PathBuf,
}

impl Traces {
    /// Deletes the keys and the waiting writes. A failure stops no other deletion.
    pub(super) fn erase_device(&self) -> Result<(), FileError> {
        let results = [
            remove_file(&self.device),
            remove_file(&self.device.with_added_extension("outbox")),
            remove_folder(&self.directory.join(KEPT_LINES)),
        ];
        results.into_iter().collect()
    }

    /// Also deletes the archived messages, and returns the failure that ends the command.
    pub(super) fn erase_removed(&self) -> Failure {
        let archived = remove_folder(&self.directory.join(archive::DIRECTORY));
        match self.erase_device().and(archived) {
            Ok(()) => Failure::new(
                &DEVICE_REMOVED,
                "this device was removed, so its keys and messages were erased",
            )
            .remedy("run tim chat again to log in as a new device"),
            Err(error) => Failure::new(&DEVICE_REMOVED, crate::failure::chain(&error))
                .remedy("delete that file, which has the removed device's keys or messages"),
        }
    }
}
