//! A device with connections to two clusters, whose I/O can fail at any step.

use std::future::ready;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use serde_json::Value;
use tim_e2ee::private::{Contact, MailboxHost, Message};
use tim_e2ee::{Device, Host, HostError, RecoveryKey, State};

use super::mailboxes::Cluster;
use crate::server::{Link, Server};
use crate::user::run;

pub(crate) const URLS: [&str; 2] = ["wss://one.example/ws", "wss://two.example:8443"];

/// The clusters share the accounts' keys and a clock.
#[derive(Clone)]
pub(crate) struct Network {
    pub server: Server,
    clusters: Arc<[Mutex<Cluster>; 2]>,
}

impl Network {
    pub(crate) fn new() -> Self {
        Self {
            server: Server::default(),
            clusters: Arc::new([Cluster::new(), Cluster::new()].map(Mutex::new)),
        }
    }

    pub(crate) fn cluster(&self, index: usize) -> MutexGuard<'_, Cluster> {
        self.clusters[index].lock().unwrap()
    }

    pub(crate) fn advance(&self, ms: u64) {
        self.server.data().now_ms += ms;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    LostRequest,
    LostResponse,
    /// The step takes effect, and no later one does.
    Crash,
    Dead,
}

pub(crate) struct Wires {
    link: Link,
    network: Network,
    pub home: AtomicUsize,
    connection: usize,
    /// The number of steps before a fault.
    pub fault: Mutex<Option<(usize, Fault)>>,
}

impl Wires {
    fn step<T>(
        &self,
        is_request: bool,
        effect: impl FnOnce() -> Result<T, HostError>,
    ) -> Result<T, HostError> {
        let mut fault = self.fault.lock().unwrap();
        match *fault {
            None => return effect(),
            Some((0, Fault::Dead)) => {}
            Some((0, Fault::Crash)) => {
                *fault = Some((0, Fault::Dead));
                effect().ok();
            }
            Some((0, _)) if !is_request => return effect(),
            Some((0, kind)) => {
                *fault = None;
                if kind == Fault::LostResponse {
                    effect().ok();
                }
            }
            Some((steps, kind)) => {
                *fault = Some((steps - 1, kind));
                return effect();
            }
        }
        Err("injected fault".into())
    }

    fn cluster(&self, url: &str) -> Result<MutexGuard<'_, Cluster>, HostError> {
        let cluster = self
            .network
            .cluster(URLS.iter().position(|known| *known == url).unwrap());
        if cluster.is_down {
            Err("connection refused".into())
        } else {
            Ok(cluster)
        }
    }
}

/// Returns the result of a [`Link`]'s future, which is always ready.
fn now<T>(future: impl Future<Output = T>) -> T {
    futures::FutureExt::now_or_never(future).unwrap()
}

impl Host for Wires {
    fn call(&self, request: String) -> impl Future<Output = Result<String, HostError>> {
        ready(self.step(true, || {
            let mut cluster = self.cluster(&self.url())?;
            if !request.starts_with(r#"{"op":"mailboxTokens""#) {
                return now(self.link.call(request));
            }
            self.link.server.data().requests.push("mailboxTokens".to_owned());
            let request: Value = serde_json::from_str(&request).unwrap();
            Ok(cluster.issue(&request["mailbox"]["blinded"]).to_string())
        }))
    }

    fn save(&self, state: Vec<u8>) -> impl Future<Output = Result<(), HostError>> {
        ready(self.step(false, || now(self.link.save(state))))
    }

    fn now_ms(&self) -> u64 {
        self.link.now_ms()
    }
}

impl MailboxHost for Wires {
    fn url(&self) -> String {
        URLS[self.home.load(Ordering::Relaxed)].to_owned()
    }

    fn mailbox_info(&self, url: &str) -> impl Future<Output = Result<String, HostError>> {
        ready(
            self.cluster(url)
                .map(|cluster| cluster.info(self.connection).to_string()),
        )
    }

    fn call_mailbox(&self, url: &str, request: String) -> impl Future<Output = Result<String, HostError>> {
        let request = serde_json::from_str(&request).unwrap();
        ready(self.step(true, || {
            let mut cluster = self.cluster(url)?;
            self.network.advance(cluster.latency_ms);
            Ok(cluster
                .answer(self.connection, &request, self.now_ms())
                .to_string())
        }))
    }
}

pub(crate) struct Phone {
    pub device: Device<Wires>,
    pub key: RecoveryKey,
}

impl Phone {
    pub(crate) fn logged_in(
        network: &Network,
        account: &str,
        home: usize,
        state: State,
        key: RecoveryKey,
    ) -> Self {
        static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
        let wires = Wires {
            link: Link {
                server: network.server.clone(),
                account: account.to_owned(),
                disk: Mutex::new(state.to_bytes()),
            },
            network: network.clone(),
            home: home.into(),
            connection: CONNECTIONS.fetch_add(1, Ordering::Relaxed),
            fault: Mutex::new(None),
        };
        let device = Device::new(wires, account, state).unwrap();
        Self { device, key }
    }

    pub(crate) fn new(network: &Network, account: &str, home: usize) -> Self {
        let mut phone = Self::logged_in(
            network,
            account,
            home,
            State::new("first"),
            RecoveryKey::generate(),
        );
        run(phone.device.create(&phone.key, "First")).unwrap();
        phone
    }

    pub(crate) fn with_state(&self, network: &Network, state: State) -> Self {
        let wires = self.device.host();
        let home = wires.home.load(Ordering::Relaxed);
        Self::logged_in(network, &wires.link.account, home, state, self.key.clone())
    }

    pub(crate) fn add_device(&self, id: &str) -> Self {
        let mut phone = self.with_state(&self.device.host().network, State::new(id));
        run(phone.device.add_device(&phone.key, id)).unwrap();
        phone
    }

    pub(crate) fn saved_state(&self) -> String {
        String::from_utf8(self.device.host().link.disk.lock().unwrap().clone()).unwrap()
    }

    /// Restarts the device with a changed state.
    pub(crate) fn restart_with(&mut self, state: &str) {
        *self = self.with_state(
            &self.device.host().network,
            State::parse(state.as_bytes()).unwrap(),
        );
    }

    pub(crate) fn restart(&mut self) {
        self.restart_with(&self.saved_state());
    }

    /// Returns a copy of the device in a network of its own, where it is never removed.
    pub(crate) fn steal(&self) -> Self {
        let network = Network::new();
        let keys = self.device.host().link.server.data().keys.clone();
        network.server.data().keys = keys;
        self.with_state(&network, State::parse(self.saved_state().as_bytes()).unwrap())
    }

    /// Returns the texts that a [stolen](Phone::steal) device can read in all that the mailboxes of `real`
    /// have held.
    pub(crate) fn eavesdrop(&mut self, real: &Network) -> Vec<String> {
        let network = self.device.host().network.clone();
        for index in 0..URLS.len() {
            let mut cluster = network.cluster(index);
            cluster.mailboxes = real.cluster(index).mailboxes.clone();
            cluster.mailboxes.values_mut().for_each(|mailbox| {
                mailbox.trimmed = 0;
                mailbox.deleted = false;
            });
        }
        let mut texts = Vec::new();
        for contact in self.device.private_contacts() {
            for _ in 0..3 {
                run(self.device.private_poll(&contact.id)).ok();
                network.advance(3_600_000);
            }
            texts.extend(self.texts(&contact.id));
        }
        texts
    }

    /// Does what a client does in the background: applies events, and polls what is due. Returns whether
    /// there was any.
    pub(crate) fn work(&mut self) -> bool {
        let network = self.device.host().network.clone();
        let connection = self.device.host().connection;
        let mut events = Vec::new();
        for index in 0..URLS.len() {
            events.extend(
                network
                    .cluster(index)
                    .events
                    .remove(&connection)
                    .unwrap_or_default(),
            );
        }
        for event in &events {
            run(self.device.private_receive(&event.to_string())).ok();
        }
        let due = self.device.private_due();
        for contact in &due {
            run(self.device.private_poll(contact)).ok();
        }
        !events.is_empty() || !due.is_empty()
    }

    pub(crate) fn contact(&self, id: &str) -> Contact {
        let mut contacts = self.device.private_contacts().into_iter();
        contacts.find(|contact| contact.id == id).unwrap()
    }

    pub(crate) fn history(&self, contact: &str) -> Vec<Message> {
        self.device.private_history(contact, None, usize::MAX).unwrap()
    }

    pub(crate) fn texts(&self, contact: &str) -> Vec<String> {
        self.history(contact)
            .into_iter()
            .map(|message| message.text)
            .collect()
    }

    #[track_caller]
    pub(crate) fn send(&mut self, contact: &str, text: &str) -> Message {
        self.device.host().network.advance(1);
        run(self.device.private_send(contact, text, None)).unwrap()
    }

    #[track_caller]
    pub(crate) fn poll(&mut self, contact: &str) {
        run(self.device.private_poll(contact)).unwrap();
    }
}

/// `ALICE` on the first cluster has invited `BOB` on the second.
pub(crate) struct Pair {
    pub network: Network,
    pub alice: Phone,
    pub bob: Phone,
    /// Each side's ID of the other.
    pub to_bob: String,
    pub to_alice: String,
    pub invitation: String,
}

pub(crate) fn pair() -> Pair {
    let network = Network::new();
    let mut alice = Phone::new(&network, "ALICE", 0);
    let mut bob = Phone::new(&network, "BOB", 1);
    let invitation = run(alice.device.private_invite("Bobby")).unwrap();
    let to_alice = run(bob.device.private_accept(&invitation.text, "")).unwrap();
    alice.poll(&invitation.contact);
    Pair {
        network,
        alice,
        bob,
        to_bob: invitation.contact,
        to_alice,
        invitation: invitation.text,
    }
}
