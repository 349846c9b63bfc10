//! Withdraws access from all users of a world, and compares the result with the tables.

use super::client::{Answer, Client};
use super::table::{Cell, Origins, Table};
use super::user::{Group, User};
use super::ways::Way;
use super::world::{LIFETIME_SECONDS, World};
use futures::future::join_all;
use serde_json::json;
use tim_core::proof::Proof;

/// A proof survives one skip of this length, but not two.
const SKIP_SECONDS: u64 = LIFETIME_SECONDS * 11 / 20;
/// How long a notification may take.
const NOTIFICATION_SECONDS: u64 = 2;

pub(super) struct Run {
    pub(super) world: World,
    pub(super) users: Vec<User>,
    table: Table,
    /// The wrong cells so far. They are collected, so that one run shows all.
    differences: Vec<String>,
}

impl Run {
    /// Creates a user for each chosen pair of a way and a group. Addresses are opened from `origins`.
    #[tim_macros::boxed]
    pub(super) async fn prepare(world: World, origins: Origins, is_chosen: fn(Way, Group) -> bool) -> Self {
        let mut run = Self {
            table: Table::read(),
            world,
            users: Vec::new(),
            differences: Vec::new(),
        };
        // The logins that are to expire get a head start. The tokens of their addresses do not, so these can
        // end only because their origin does.
        run.add_users(Way::Expiry, origins, is_chosen).await;
        run.world.skip(SKIP_SECONDS);
        for (way, _) in Way::ALL.into_iter().filter(|(way, _)| *way != Way::Expiry) {
            run.add_users(way, origins, is_chosen).await;
        }
        for user in &mut run.users {
            user.open_address(&run.world).await;
            user.close_sessions();
        }
        for user in &mut run.users {
            user.reach_standby(&run.world).await;
        }
        run
    }

    #[tim_macros::boxed]
    async fn add_users(&mut self, way: Way, origins: Origins, is_chosen: fn(Way, Group) -> bool) {
        for group in Group::all().into_iter().filter(|group| is_chosen(way, *group)) {
            let number = u16::try_from(self.users.len()).unwrap();
            let proofs = origins.of_user(number, way);
            let user = User::create(&self.world, number, way, group, &proofs).await;
            self.users.push(user);
        }
    }

    pub(super) fn cell(&self, user: &User, client: &Client) -> Cell {
        self.table.cell(user.way, client.proof, client.origin)
    }

    /// Withdraws access, and asserts every cell.
    #[tim_macros::boxed]
    pub(super) async fn check(&mut self) {
        self.withdraw().await;
        self.compare_logins().await;
        self.assert_no_differences();
        self.renew().await;
    }

    /// Withdraws access, waits for the effects, and compares the sessions.
    #[tim_macros::boxed]
    pub(super) async fn withdraw(&mut self) {
        self.world.skip(SKIP_SECONDS);
        for user in &self.users {
            user.withdraw(&self.world).await;
        }
        self.world.advance(NOTIFICATION_SECONDS).await;
        let is_notified = |way: Way, client: &Client| {
            way.is_immediate() && client.device.is_some() && client.proof != Proof::Standby
        };
        self.compare_sessions("at once", is_notified).await;
        self.world.await_deadlines().await;
        self.compare_sessions("in the end", |_, _| true).await;
    }

    #[tim_macros::boxed]
    async fn compare_sessions(&mut self, when: &str, is_compared: fn(Way, &Client) -> bool) {
        let clients = self.users.iter_mut().flat_map(User::clients_mut);
        join_all(clients.map(Client::poll_session)).await;
        for user in &self.users {
            for client in user
                .clients()
                .filter(|client| client.is_open && is_compared(user.way, client))
            {
                let cell = self.cell(user, client);
                let is_open = client.session.is_some();
                if is_open != cell.keeps_session() {
                    let state = if is_open { "open" } else { "closed" };
                    let observed = format!("the session is {state} {when}");
                    self.differences.push(difference(user, client, cell, &observed));
                }
            }
        }
    }

    /// Presents the proofs of the closed clients and all standby credentials, and then the old cookies.
    #[tim_macros::boxed]
    pub(super) async fn compare_logins(&mut self) {
        let world = &self.world;
        for user in &self.users {
            for client in user
                .clients()
                .filter(|client| !client.is_open || client.proof == Proof::Standby)
            {
                let cell = self.cell(user, client);
                for site in client.sites(world) {
                    let answer = client.attempt(world, *site).await;
                    if answer != expected_answer(cell) {
                        let observed = format!("{answer:?} on site {site}");
                        self.differences.push(difference(user, client, cell, &observed));
                    }
                }
            }
            if user.group == Group::Own {
                let cell = self.table.old_cookie(user.way);
                let again = world
                    .provider
                    .sign_on(world.port(1), json!({}), &user.cookie, "another");
                let again = again.await;
                if (again["account"] == user.account.as_str()) != cell.admits_login() {
                    let observed = format!("the sign-on returns {again}");
                    self.differences
                        .push(difference(user, &"the old cookie", cell, &observed));
                }
            }
        }
    }

    pub(super) fn assert_no_differences(&self) {
        assert!(self.differences.is_empty(), "{}", self.differences.join("\n"));
    }

    /// Checks that each owner who can still log in gets back to the address and its standby.
    #[tim_macros::boxed]
    async fn renew(&self) {
        for user in self.users.iter().filter(|user| user.group != Group::Own) {
            for login in &user.logins {
                let first = &login.derived[0];
                if self.cell(user, &login.client).admits_login() && !self.cell(user, first).admits_login() {
                    login.renew(&self.world, first).await;
                }
            }
        }
    }
}

pub(super) fn expected_answer(cell: Cell) -> Answer {
    if cell.admits_login() {
        Answer::Admitted
    } else {
        Answer::Refused
    }
}

fn difference(user: &User, client: &dyn std::fmt::Display, cell: Cell, observed: &str) -> String {
    format!(
        "{:?}, {:?}: {client}: {observed}, but the cell is {cell:?}",
        user.way, user.group
    )
}
