//! A device with the little that a client adds: sending, retrying and restarting.

use std::sync::Mutex;

use tim_e2ee::{Chat, Content, Decrypted, Device, Error, Incoming, RecoveryKey, State, Unreadable};

use crate::server::{Link, Server};

pub(crate) const ROOM: &str = "ROOM";

/// Also proves that the device's futures are `Send`.
pub(crate) fn run<T>(future: impl Future<Output = T> + Send) -> T {
    futures::executor::block_on(future)
}

pub(crate) fn peer(account: &str) -> Chat {
    Chat::Peer(account.to_owned())
}

pub(crate) fn room() -> Chat {
    Chat::Room(ROOM.to_owned())
}

/// Returns the error's code.
#[track_caller]
pub(crate) fn failure<T: std::fmt::Debug>(result: Result<T, Error>) -> &'static str {
    result.unwrap_err().code()
}

pub(crate) struct User {
    pub device: Device<Link>,
    pub key: RecoveryKey,
}

impl User {
    /// Returns a device that has only logged in.
    pub(crate) fn logged_in(server: &Server, account: &str, state: State, key: RecoveryKey) -> Self {
        let link = Link {
            server: server.clone(),
            account: account.to_owned(),
            disk: Mutex::new(state.to_bytes()),
        };
        Self {
            device: Device::new(link, account, state).unwrap(),
            key,
        }
    }

    pub(crate) fn new(server: &Server, account: &str) -> Self {
        let mut user = Self::logged_in(server, account, State::new("first"), RecoveryKey::generate());
        run(user.device.create(&user.key, "First")).unwrap();
        user
    }

    /// Replaces the account's identity, as anyone with its password can.
    pub(crate) fn reset(server: &Server, account: &str) -> Self {
        let mut user = Self::logged_in(server, account, State::new("reset"), RecoveryKey::generate());
        run(user.device.reset(&user.key, "Reset")).unwrap();
        user
    }

    fn with_state(&self, state: State) -> Self {
        let link = self.device.host();
        Self::logged_in(&link.server, &link.account, state, self.key.clone())
    }

    pub(crate) fn add_device(&self, id: &str) -> Self {
        let mut user = self.with_state(State::new(id));
        run(user.device.add_device(&user.key, id)).unwrap();
        user
    }

    pub(crate) fn remove_device(&mut self, id: &str) -> Result<(), Error> {
        run(self.device.remove_device(&self.key, id))
    }

    pub(crate) fn saved_state(&self) -> Vec<u8> {
        self.device.host().disk.lock().unwrap().clone()
    }

    /// Returns another process of this device, with a disk of its own.
    pub(crate) fn copy(&self) -> Self {
        self.with_state(State::parse(&self.saved_state()).unwrap())
    }

    /// Returns a [copy](Self::copy) with the state that 0.3.0 would have saved.
    pub(crate) fn as_released(&self) -> Self {
        self.edited(|state| {
            let fields = state.as_object_mut().unwrap();
            fields.retain(|name, _| !["published", "memberLists"].contains(&name.as_str()));
        })
    }

    /// Returns a [copy](Self::copy) with an altered state.
    pub(crate) fn edited(&self, edit: impl FnOnce(&mut serde_json::Value)) -> Self {
        let mut state = serde_json::from_slice(&self.saved_state()).unwrap();
        edit(&mut state);
        self.with_state(State::parse(state.to_string().as_bytes()).unwrap())
    }

    pub(crate) fn restart(&mut self) {
        *self = self.copy();
    }

    pub(crate) fn accept(&mut self, other: &Self) {
        run(self
            .device
            .accept(&other.device.host().account, &other.key.fingerprint()))
        .unwrap();
    }

    pub(crate) fn admit(&mut self, accounts: &[&str]) {
        let accounts: Vec<String> = accounts.iter().map(|account| (*account).to_owned()).collect();
        run(self.device.admit(ROOM, &accounts)).unwrap();
        for account in &accounts {
            self.device.host().server.set_member(ROOM, account, true);
        }
    }

    /// Sends as a client does, and returns the message as the server stores it.
    pub(crate) fn try_send(&mut self, chat: &Chat, content: &Content) -> Result<Incoming, Error> {
        let server = self.device.host().server.clone();
        let sender = self.device.host().account.clone();
        let mut encrypted = run(self.device.encrypt(chat, content))?;
        if encrypted.epoch != server.data().conversation(&sender, chat).epoch.to_string() {
            self.device.invalidate(chat);
            encrypted = run(self.device.encrypt(chat, content))?;
        }
        let mut data = server.data();
        data.last_mid += 1;
        let mid = content.target.unwrap_or(data.last_mid);
        Ok(Incoming {
            sender,
            mid,
            kind: content.kind,
            epoch: Some(encrypted.epoch),
            data: Some(encrypted.data),
        })
    }

    #[track_caller]
    pub(crate) fn send(&mut self, chat: &Chat, text: &str) -> Incoming {
        self.try_send(chat, &Content::text(text)).unwrap()
    }

    /// Starts a new session, and returns the code of the error that prevents it.
    #[track_caller]
    pub(crate) fn send_failure(&mut self, chat: &Chat) -> &'static str {
        self.device.invalidate(chat);
        failure(self.try_send(chat, &Content::text("secret")))
    }

    pub(crate) fn decrypt(&mut self, chat: &Chat, message: &Incoming, live: bool) -> Decrypted {
        run(self.device.decrypt(chat, std::slice::from_ref(message), live))
            .unwrap()
            .remove(0)
    }

    /// Returns the text of a delivered message.
    pub(crate) fn receive(&mut self, chat: &Chat, message: &Incoming) -> Result<String, Unreadable> {
        describe(self.decrypt(chat, message, true))
    }

    /// Returns the text of a message in history.
    pub(crate) fn look_up(&mut self, chat: &Chat, message: &Incoming) -> Result<String, Unreadable> {
        describe(self.decrypt(chat, message, false))
    }
}

pub(crate) fn describe(decrypted: Decrypted) -> Result<String, Unreadable> {
    match decrypted {
        Decrypted::Plain => Ok("(plain)".to_owned()),
        Decrypted::Content {
            content,
            retired: true,
            ..
        } => Ok(format!("{} (retired)", content.text)),
        Decrypted::Content { content, .. } => Ok(content.text),
        Decrypted::Unreadable { reason } => Err(reason),
    }
}

/// Returns `ALICE` and `BOB` with an encrypted direct conversation.
pub(crate) fn pair() -> (Server, User, User) {
    let server = Server::default();
    let mut alice = User::new(&server, "ALICE");
    let bob = User::new(&server, "BOB");
    run(alice.device.enable(&peer("BOB"))).unwrap();
    (server, alice, bob)
}

/// Returns `ALICE`, `BOB` and `CAROL` in a room that `ALICE` has founded.
pub(crate) fn trio() -> (Server, User, User, User) {
    let (server, mut alice, bob) = pair();
    let carol = User::new(&server, "CAROL");
    run(alice.device.enable(&room())).unwrap();
    alice.admit(&["BOB", "CAROL"]);
    (server, alice, bob, carol)
}
