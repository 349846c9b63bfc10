//! Sign-on and the people directory during a rolling upgrade: each node reads and changes what the other has
//! written.

use crate::support::provider::{Provider, text, with_credential};
use crate::support::raw::Raw;
use crate::support::{TestCluster, directory};
use serde_json::{Value, json};
use tim_wire::extension::op;

pub(super) struct Staff {
    provider: Provider,
    /// Those of nodes 0 and 1.
    ports: [u16; 2],
    /// Each user's name and first sign-on.
    users: Vec<(String, Value)>,
}

impl Staff {
    /// Adds a provider and the directory to the configuration.
    pub(super) async fn configure(cluster: &mut TestCluster) -> Self {
        let provider = Provider::start().await;
        cluster.extra += &provider.entry("staff", "");
        cluster.extra += directory::ENABLED;
        Self {
            provider,
            ports: [cluster.port(0), cluster.port(1)],
            users: Vec::new(),
        }
    }

    async fn sign_on(&self, port: u16, user: &str, device: &str) -> Value {
        self.provider
            .sign_on(port, json!({}), &self.provider.authenticate(user), device)
            .await
    }

    /// Adds a user on each node. On the other node, the first user and the new one then sign on again, and
    /// find all others.
    pub(super) async fn more(&mut self) {
        for _ in 0..2 {
            self.ports.reverse();
            let [writer, reader] = self.ports;
            let name = format!("colleague{}", self.users.len());
            let finished = self.sign_on(writer, &name, "laptop").await;
            self.users.push((name, finished));
            for (name, first) in [&self.users[0], self.users.last().unwrap()] {
                let account = text(first, "account");
                assert_eq!(
                    text(&self.sign_on(reader, name, "phone").await, "account"),
                    account
                );
                let login = with_credential(&text(first, "credential"), "laptop");
                let mut session = Raw::logged_in(reader, &login).await;
                let mut others = Vec::from_iter(self.users.iter().map(|(_, user)| text(user, "account")));
                others.retain(|other| *other != account);
                others.sort();
                session.await_directory().await;
                assert_eq!(
                    session.search_directory(op::SEARCH_PEOPLE, "colleague").await,
                    others
                );
                session.close().await;
            }
        }
    }
}
