//! Which slots a history's accounts and conversations are in. Names and rooms are chosen to fit, so that a
//! seed loses the same data in every run.

use super::event::Database;
use crate::model::action::{Chat, OPEN, USERS, User};
use crate::model::driver::Driver;
use crate::model::subject::Subject;
use crate::support::raw::{self, DOMAIN};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement::{SLOT_COUNT, direct_conversation, room_conversation, slot};
use tim_wire::IdScheme;

/// The first slots of [`Zone::Moving`] and [`Zone::High`].
pub(super) const MOVING_FROM: u32 = SLOT_COUNT / 3;
pub(super) const HIGH_FROM: u32 = 2 * MOVING_FROM;
/// The length of [`Chat::all`].
const CHATS: usize = USERS * (USERS + 1) / 2 + 2;

/// A third of the slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Zone {
    /// Always in `d0`.
    Low,
    /// In `d0` at first. Repartitions move it.
    Moving,
    /// Always in `d1`.
    High,
}

pub(super) const ZONES: [Zone; 3] = [Zone::Low, Zone::Moving, Zone::High];

impl Zone {
    fn of(id: &[u8]) -> Self {
        match slot(id).0 {
            0..MOVING_FROM => Self::Low,
            MOVING_FROM..HIGH_FROM => Self::Moving,
            _ => Self::High,
        }
    }

    /// Returns its database, given that of [`Self::Moving`].
    pub(super) fn database(self, holder: Database) -> Database {
        match self {
            Self::Low => 0,
            Self::Moving => holder,
            Self::High => 1,
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Placement {
    pub(super) accounts: [Zone; USERS],
    /// In the order of [`Chat::all`].
    pub(super) chats: [Zone; CHATS],
}

fn id_of(name: &str) -> AccountId {
    AccountId::new(IdScheme::default().account_id(name, DOMAIN)).unwrap()
}

impl Placement {
    pub(super) fn of_chat(&self, chat: Chat) -> Zone {
        self.chats[Chat::all().position(|one| one == chat).unwrap()]
    }

    /// Whether the user after `earlier` can have this ID.
    fn fits(&self, earlier: &[AccountId], id: &AccountId) -> bool {
        let user: User = earlier.len();
        let chat_fits = |(peer, other): (User, &AccountId)| {
            Zone::of(&direct_conversation(other, id).0) == self.of_chat(Chat::Direct(peer, user))
        };
        Zone::of(id.as_bytes()) == self.accounts[user]
            && earlier.iter().chain([id]).enumerate().all(chat_fits)
    }

    /// Names all users, and registers the rooms' founders. Room IDs are random, so a founder is replaced
    /// until its room fits.
    pub(super) async fn populate<'a>(&self, subject: &'a Subject) -> Driver<'a> {
        let port = subject.sites[0].client_port;
        let mut candidates = (0..u32::MAX).map(|number| format!("user{number}"));
        // A copy can be paused only while it has rows to pace.
        let bystander = candidates.find(|name| Zone::of(id_of(name).as_bytes()) == Zone::Moving);
        Box::pin(raw::register(port, &bystander.unwrap(), "secret")).await;
        let mut names = Vec::new();
        let mut ids = Vec::<AccountId>::new();
        let mut rooms = Vec::new();
        while ids.len() < USERS {
            let name = candidates.find(|name| self.fits(&ids, &id_of(name))).unwrap();
            let user = ids.len();
            let id = id_of(&name);
            if user <= OPEN {
                let founder = Box::pin(raw::register(port, &name, "secret")).await;
                assert_eq!(founder, id.as_str());
                let room = Box::pin(subject.create_room(user, &founder)).await;
                if Zone::of(&room_conversation(&RoomId::new(&room).unwrap()).0)
                    != self.of_chat(Chat::Room(user))
                {
                    continue;
                }
                rooms.push(room);
            }
            names.push(name);
            ids.push(id);
        }
        let accounts = ids.iter().map(|id| id.as_str().to_owned()).collect();
        Driver {
            names,
            ..Driver::new(subject, accounts, rooms)
        }
    }
}
