//! Joins people to their tenant's default rooms after a login.
//!
//! A room keeps a row for each account that has ever had a relation to it, and only a person without one is
//! joined. So a person who has left stays out, and the next login makes up for a join that has failed.

use crate::command::Command;
use crate::error::Error;
use crate::mirror;
use crate::names::{DEFAULT_ROOM_GENERATIONS, default_room_ids};
use crate::principal::Principal;
use crate::send::SendPath;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::DEFAULT_ROOM_NOT_JOINED;
use tim_core::conversation::{Declaration, Room, RoomBody as _, RoomCreation, RoomOperation, RoomProfile};
use tim_core::id::{AccountId, RoomId};
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::log_limit::LogLimit;
use tokio::sync::{Mutex, mpsc};

const WAITING_MAX: usize = 10_000;
const AT_ONCE: usize = 8;
/// The people whose next logins need no read.
const JOINED_MAX: u64 = 100_000;
const JOINED_TTL: Duration = Duration::from_hours(1);

#[derive(Debug)]
pub struct DefaultRooms {
    runtime: Arc<Runtime>,
    send_path: Arc<SendPath>,
    logins: mpsc::Sender<(AccountId, Tenant)>,
    waiting: Mutex<mpsc::Receiver<(AccountId, Tenant)>>,
    joined: ExpiringCache<AccountId, ()>,
    log: LogLimit,
}

impl DefaultRooms {
    pub(crate) fn new(runtime: &Arc<Runtime>, send_path: &Arc<SendPath>) -> Self {
        let (logins, waiting) = mpsc::channel(WAITING_MAX);
        Self {
            runtime: Arc::clone(runtime),
            send_path: Arc::clone(send_path),
            logins,
            waiting: Mutex::new(waiting),
            joined: ExpiringCache::new(JOINED_MAX, JOINED_TTL),
            log: LogLimit::default(),
        }
    }

    /// Queues the joins of an account that has logged in.
    pub fn logged_in(&self, principal: &Principal) {
        let account = &principal.account;
        let tenant = principal.tenant();
        let settings = self.runtime.config.directory_of(tenant.as_str());
        let has_rooms = !settings.default_rooms.is_empty() || !settings.default_room_ids.is_empty();
        let is_person = !principal.is_bot && !self.runtime.ids.is_address(account.as_str());
        if !has_rooms || !is_person || self.joined.contains_key(account) {
            return;
        }
        if self.logins.try_send((account.clone(), tenant.clone())).is_err() {
            self.log.warn(&Report::new(
                &DEFAULT_ROOM_NOT_JOINED,
                "too many logins are waiting",
            ));
        }
    }

    /// Runs until the process ends.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        let mut waiting = self.waiting.lock().await;
        let mut running: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some((account, tenant)) = waiting.recv(), if running.len() < AT_ONCE => running.push(self.join_all(account, tenant)),
                Some(()) = running.next() => {}
            }
        }
    }

    #[crate::boxed]
    async fn join_all(&self, account: AccountId, tenant: Tenant) {
        let settings = self.runtime.config.directory_of(tenant.as_str());
        let person = Principal::administered(account, None).in_tenant(tenant);
        let mut outcomes = Vec::new();
        for (index, name) in settings.default_rooms.iter().enumerate() {
            outcomes.push(("default_rooms", index, self.join_named(&person, name).await));
        }
        for (index, id) in settings.default_room_ids.iter().enumerate() {
            outcomes.push(("default_room_ids", index, self.join_existing(&person, id).await));
        }
        if outcomes.iter().all(|(_, _, outcome)| outcome.is_ok()) {
            self.joined.insert(person.account.clone(), ());
        }
        for (key, index, outcome) in outcomes {
            if let Err(error) = outcome {
                let observed = format!(
                    "directory.{key}[{index}] of the tenant {:?}: {error}",
                    person.tenant().as_str()
                );
                self.log.warn(&Report::new(&DEFAULT_ROOM_NOT_JOINED, observed));
            }
        }
    }

    /// Every node and data centre derives the same ID from the name, so concurrent logins create only one
    /// room.
    #[crate::boxed]
    async fn join_named(&self, person: &Principal, name: &str) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        for id in default_room_ids(&self.runtime, name, person.tenant()) {
            let found = databases.rooms(std::slice::from_ref(&id)).await?.pop().flatten();
            match found {
                Some(room) if room.cancelled => {}
                Some(room) => return self.join(person, &room).await,
                None => return self.create(person, id, name).await,
            }
        }
        Err(Error::Invalid(format!(
            "a room of this name was deleted {DEFAULT_ROOM_GENERATIONS} times; choose another name"
        )))
    }

    /// The room has no founder, because nobody has chosen the person who logs in first.
    #[crate::boxed]
    async fn create(&self, person: &Principal, id: RoomId, name: &str) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        self.send_path.accounts.refuse_room_changes(&person.account)?;
        if databases.store().features().level() < Room::OPEN_DECLARED_LEVEL {
            let detail = "a new default room needs feature level 8; finish the upgrade";
            return Err(Error::Invalid(detail.to_owned()));
        }
        // With its ID as its name, it is not taken for a backend's room in an export.
        let declaration = Declaration {
            name: id.as_str().to_owned(),
            tenant: person.tenant().clone(),
        };
        let creation = RoomCreation {
            id: id.clone(),
            private: false,
            profile: RoomProfile {
                topic: Some(name.to_owned()),
                extra: Some(declaration.to_extra()),
                ..RoomProfile::default()
            },
        };
        mirror::change_room(&self.runtime, &id, RoomOperation::Create, creation.to_body()).await?;
        let room = databases.room(&id).await?.ok_or(Error::NoSuchRoom(None))?;
        self.join(person, &room).await
    }

    async fn join_existing(&self, person: &Principal, id: &str) -> Result<(), Error> {
        let id = RoomId::new(id).map_err(|_| Error::NoSuchRoom(None))?;
        let room = self
            .runtime
            .databases
            .room(&id)
            .await?
            .ok_or(Error::NoSuchRoom(None))?;
        self.join(person, &room).await
    }

    #[crate::boxed]
    async fn join(&self, person: &Principal, room: &Room) -> Result<(), Error> {
        if self
            .runtime
            .databases
            .room_member(&room.id, &person.account)
            .await?
            .is_some()
        {
            return Ok(());
        }
        if room.private {
            return Err(Error::Invalid("the room is private; name an open one".to_owned()));
        }
        let join = Command::Membership {
            room: room.id.clone(),
            operation: RoomOperation::Join,
            target: None,
            text: String::new(),
        };
        self.send_path.submit(person, join).await.map(drop)
    }
}
