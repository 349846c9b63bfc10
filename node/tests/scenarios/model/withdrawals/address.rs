//! The clients of a user's address, each of which derives from a login of the owner.

use super::client::{Answer, Client, Secret};
use super::user::{Group, Login, User, with_token};
use super::ways::Way;
use super::world::{HOME, POLL_INTERVAL, STANDBY, World};
use crate::support::Wait;
use crate::support::federation::users::Master;
use crate::support::messenger::request;
use crate::support::provider::with_credential;
use crate::support::raw::Raw;
use tim_core::proof::Proof;
use tim_federation::JoinProof;
use tim_wire::extension::{TimRequest, hosting, op};
use tokio::time::sleep;

impl User {
    /// Creates the only user of a world, with all its devices away from the home.
    #[tim_macros::boxed]
    pub(super) async fn failed_over(world: &World, origins: &[Proof]) -> Self {
        let mut user = Self::create(world, 0, Way::Expiry, Group::Standby, origins).await;
        user.open_address(world).await;
        user.close_sessions();
        user.reach_standby(world).await;
        user
    }

    pub(super) fn has_standby(&self) -> bool {
        self.group == Group::Standby || self.way == Way::RemovalAtStandby
    }

    /// Joins the network if the group or the way needs an address, and opens it from each login that can.
    /// The standby may not know the devices yet.
    #[tim_macros::boxed]
    pub(super) async fn open_address(&mut self, world: &World) {
        if self.group == Group::Own && !self.way.needs_address() {
            return;
        }
        self.join(world).await;
        for login in &mut self.logins {
            login.derive(world, self.way, self.group).await;
        }
        if self.way.needs_address() {
            let mut owner = Raw::logged_in(world.port(0), &self.password("remover")).await;
            let proof = if self.way == Way::RemovalAtStandby {
                Proof::Standby
            } else {
                Proof::Address
            };
            let remover = derive(world, (Proof::Password, &mut owner), proof, Some("remover")).await;
            self.remover = Some(Client {
                session: None,
                ..remover
            });
        }
    }

    #[tim_macros::boxed]
    async fn join(&mut self, world: &World) {
        let net = world.net();
        let master = Master(self.number);
        let mut hosts = vec![net.id(HOME)];
        hosts.extend(self.has_standby().then(|| net.id(STANDBY)));
        let join = TimRequest {
            record: Some(master.record(1, &hosts)),
            proof: Some(JoinProof::sign(
                net.scheme(),
                hosts[0],
                &self.account,
                &master.key(),
            )),
            with_standby: self.has_standby().then_some(true),
            ..request(op::JOIN_NETWORK)
        };
        let owner = self.logins[0].client.session.as_mut().unwrap();
        owner.call(join).await;
        let mut wait = Wait::start();
        loop {
            let network = owner.call(request(op::NETWORK)).await.network.unwrap();
            if network.state.as_deref() == Some(hosting::ACTIVE) {
                return;
            }
            assert!(wait.continues(), "the address is not active: {network:?}");
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until the standby accepts each credential, and opens the sessions there.
    #[tim_macros::boxed]
    pub(super) async fn reach_standby(&mut self, world: &World) {
        if let Some(remover) = &self.remover
            && remover.proof == Proof::Standby
        {
            remover.until_admitted(world).await;
        }
        for client in self.clients_mut().filter(|client| client.proof == Proof::Standby) {
            let session = client.until_admitted(world).await;
            client.session = client.is_open.then_some(session);
        }
    }
}

impl Login {
    /// The first client that it adds is on a named device.
    #[tim_macros::boxed]
    async fn derive(&mut self, world: &World, way: Way, group: Group) {
        let Some(owner) = &mut self.client.session else {
            return;
        };
        let origin = self.client.proof;
        let same = self.client.device.as_deref().unwrap();
        let other = &format!("address-of-{same}");
        // Each is a proof, a device, and whether its session stays open.
        let mut wanted = match group {
            Group::Own if self.client.is_open => vec![(Proof::Address, Some(other.as_str()), false)],
            Group::Own | Group::ClosedAddress => vec![(Proof::Address, Some(same), false)],
            Group::OpenAddress => vec![
                (Proof::Address, Some(other.as_str()), true),
                (Proof::Address, None, true),
            ],
            Group::Standby => vec![
                (Proof::Standby, Some(other.as_str()), true),
                (Proof::Standby, Some(same), false),
            ],
        };
        let has_same = wanted.iter().any(|(_, device, _)| *device == Some(same));
        if origin == Proof::Password && way.needs_address() && !has_same {
            wanted.push((Proof::Address, Some(same), false));
        }
        for (proof, device, is_open) in wanted {
            let client = derive(world, (origin, owner), proof, device).await;
            self.derived.push(Client { is_open, ..client });
        }
        if group == Group::ClosedAddress {
            self.derived
                .push(unused_token((origin, owner), Some("unused")).await);
        }
    }

    /// Returns a device of the address whose removal takes the owner's with it. Behind a password, only one
    /// with the same ID does.
    pub(super) fn counterpart(&self) -> Option<&Client> {
        let owner = &self.client;
        let mut derived = self.derived.iter();
        derived.find(|client| owner.proof != Proof::Password || client.device == owner.device)
    }

    /// Logs the owner in again, and checks that this gives the device of `ended` a new proof, but does not
    /// revive the old one.
    #[tim_macros::boxed]
    pub(super) async fn renew(&self, world: &World, ended: &Client) -> Client {
        let mut owner = self.client.log_in(world).await;
        let origin = (self.client.proof, &mut owner);
        let mut renewed = derive(world, origin, ended.proof, ended.device.as_deref()).await;
        renewed.session = None;
        renewed.until_admitted(world).await;
        assert_eq!(ended.attempt(world, 1).await, Answer::Refused, "{ended}");
        renewed
    }
}

impl Client {
    #[tim_macros::boxed]
    pub(super) async fn until_admitted(&self, world: &World) -> Raw {
        let mut wait = Wait::start();
        loop {
            let (session, ack) = Raw::attempt(self.port(world, 1), self.auth()).await;
            if ack.ok {
                return session;
            }
            assert!(wait.continues(), "{self}: {ack:?}");
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[tim_macros::boxed]
async fn unused_token((origin, owner): (Proof, &mut Raw), device: Option<&str>) -> Client {
    let token = owner.call(request(op::ADDRESS_TOKEN)).await.token.unwrap();
    Client {
        proof: Proof::Address,
        origin: Some(origin),
        device: device.map(str::to_owned),
        secret: Secret::Login(Box::new(with_token(token, device))),
        is_open: false,
        session: None,
    }
}

/// Logs in as the address at the home. Returns that client with its session, or else a standby credential
/// without one.
#[tim_macros::boxed]
async fn derive(world: &World, owner: (Proof, &mut Raw), proof: Proof, device: Option<&str>) -> Client {
    let client = unused_token(owner, device).await;
    let mut session = client.log_in(world).await;
    if proof != Proof::Standby {
        let session = Some(session);
        return Client { session, ..client };
    }
    let credential = session.call(request(op::STANDBY_CREDENTIAL)).await.token.unwrap();
    let secret = Secret::Login(Box::new(with_credential(&credential, device.unwrap())));
    Client {
        proof,
        secret,
        ..client
    }
}
