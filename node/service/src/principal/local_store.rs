//! The markers with which a device keeps its stored messages equal to history.
//! `docs/protocols/local-store.md` has the rules.

use crate::error::Error;
use tim_core::id::DeviceClass;
use tim_core::inbox::Key;
use tim_core::placement;
use tim_store::InboxDetails;
use tim_wire::extension::login;
use tim_wire::{TimAuth, TimMessage};

/// The device of a session that has set [`login::STORE`].
#[derive(Debug, Clone, Copy)]
pub struct LocalStore {
    /// Changes whenever the device's cursors may have skipped entries. Never 0.
    generation: u32,
    /// Whether every notice reaches the device, or else changes its generation.
    is_tracked: bool,
}

impl LocalStore {
    /// Returns whether a login opts in.
    pub(crate) fn is_requested(auth: &TimAuth) -> Result<bool, Error> {
        let value = |key: &str| auth.extend.as_ref()?.get(key).map(String::as_str);
        match (value(login::STORE), value(login::EXTENSIONS), value(login::DEVICE)) {
            (None, ..) => Ok(false),
            (Some("1"), Some("1"), Some(_)) => Ok(true),
            _ => Err(Error::Invalid(
                "extend[\"tim.store\"]: must be 1, and needs tim.extensions and tim.device; set all three or omit it"
                    .to_owned(),
            )),
        }
    }

    /// `cursor_stamp` is [`tim_core::device::DeviceList::cursor_stamp`].
    pub(crate) fn new(class: DeviceClass, cursor_stamp: i64, is_tracked: bool) -> Self {
        let state = [i64::from(class.0), cursor_stamp, i64::from(is_tracked)];
        Self {
            generation: placement::hash(state.map(i64::to_be_bytes).as_flattened()) as u32 | 1,
            is_tracked,
        }
    }

    /// Returns the value that is mixed into the fingerprints of a sync token, or 0 without a local store.
    ///
    /// A token thus covers no conversation that was listed without markers, or for another generation.
    pub(crate) fn salt(store: Option<Self>) -> u32 {
        store.map_or(0, |store| store.generation)
    }

    /// Returns a conversation's revision, if the device's cursors allow one.
    pub(crate) fn revision(self, key: Key, details: &InboxDetails<TimMessage>) -> Option<String> {
        let markers = details.markers.filter(|_| self.is_tracked)?;
        // A room delivers nothing from before the latest join.
        let (joined, is_hidden) = details.membership.as_ref().map_or((0, false), |(room, member)| {
            let window = member.windows.as_slice().last();
            (
                window.map_or(0, |window| window.after.0),
                room.settings.history_hidden,
            )
        });
        let state = [
            u64::from(self.generation),
            markers.erasure,
            joined,
            u64::from(is_hidden),
        ];
        // The key differs between the hosts of an address, each of which has its own cursors.
        let state = [state.map(u64::to_be_bytes).as_flattened(), &key.0[..]].concat();
        Some(format!("{:016x}", placement::hash(&state)))
    }
}
