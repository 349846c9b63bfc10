//! What this machine keeps of an account, which a removal of the device or a deletion erases.

use super::export::archive;
use crate::failure::Failure;
use std::path::PathBuf;
use tim_catalogue::protocol::DEVICE_REMOVED;
use tim_local::file::{FileError, remove_file, remove_folder};

/// The default device's file in the account's directory.
pub(super) const DEVICE_FILE: &str = "device.json";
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
        self.erase_keys()
            .and(remove_folder(&self.directory.join(KEPT_LINES)))
    }

    fn erase_keys(&self) -> Result<(), FileError> {
        remove_file(&self.device).and(remove_file(&self.device.with_added_extension("outbox")))
    }

    /// Also deletes the archived messages, and returns the failure that ends the command.
    pub(super) fn erase_removed(&self) -> Failure {
        let default = self.directory.join(DEVICE_FILE);
        // The directory's messages also belong to the default device, which has not been removed.
        let erased = if default != self.device && default.exists() {
            self.erase_keys()
        } else {
            self.erase_device()
                .and(remove_folder(&self.directory.join(archive::DIRECTORY)))
        };
        match erased {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_of_a_second_device_spares_the_messages_of_the_default_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        for name in [KEPT_LINES, archive::DIRECTORY] {
            std::fs::create_dir(path(name)).unwrap();
        }
        for name in [DEVICE_FILE, "phone.json"] {
            std::fs::write(path(name), "{}").unwrap();
        }
        for (device, left) in [("phone.json", 3), (DEVICE_FILE, 0)] {
            let traces = Traces {
                directory: folder.path().to_owned(),
                device: path(device),
            };
            assert_eq!(traces.erase_removed().code(), DEVICE_REMOVED.code);
            assert!(!traces.device.exists());
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), left);
        }
    }
}
