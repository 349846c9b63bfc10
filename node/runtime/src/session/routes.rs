//! A short-lived cache of where a session's transient frames go.

use super::{Recipients, SessionLocations};
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, RoomId, SessionId};
use tim_core::time::Moment;

/// How long a check of permissions holds for transient frames.
pub const ROUTE_TTL: Duration = Duration::from_secs(1);
/// Maximum cached routes per session.
const ROUTES_MAX: usize = 16;

/// The receiver of a transient frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Receiver {
    Account(AccountId),
    /// All other members of a room.
    Room(RoomId),
}

/// The sessions of a receiver.
#[derive(Debug)]
pub struct Route {
    /// When the route expires.
    pub until: Moment,
    /// Whether shared room membership authorised the route instead of friendship.
    pub vouched: bool,
    pub destination: Destination,
}

/// Where a route leads.
#[derive(Debug)]
pub enum Destination {
    /// Every node, which finds its own sessions.
    Nodes(Recipients),
    /// The sessions of a few accounts, as of the route's latest lookup.
    Accounts {
        accounts: Arc<[AccountId]>,
        sessions: SessionLocations,
        lookups: u32,
    },
    /// The sessions of a large room, without the sender's own.
    Audience {
        sessions: Arc<SessionLocations>,
        without: Vec<SessionId>,
    },
}

/// The routes of one session, newest last. Empty unless it sends transient frames.
#[derive(Debug, Default)]
pub struct Routes(Vec<(Receiver, Arc<Route>)>);

impl Routes {
    /// Returns the route unless it has expired.
    pub fn get(&self, to: &Receiver, now: Moment) -> Option<Arc<Route>> {
        let (_, route) = self.0.iter().find(|(receiver, _)| receiver == to)?;
        (route.until > now).then(|| Arc::clone(route))
    }

    /// Removes expired routes, because the route to a large room takes much memory.
    pub fn tidy(&mut self, now: Moment) {
        self.0.retain(|(_, route)| route.until > now);
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
    }

    /// Caches a route.
    pub fn remember(&mut self, to: Receiver, route: Arc<Route>) {
        self.0.retain(|(receiver, _)| *receiver != to);
        if self.0.len() >= ROUTES_MAX {
            self.0.remove(0);
        }
        self.0.push((to, route));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_expire_and_their_number_is_bounded() {
        let mut routes = Routes::default();
        let account = |number: usize| Receiver::Account(AccountId::new(format!("account{number}")).unwrap());
        for number in 0..=ROUTES_MAX {
            let route = Route {
                until: Moment(10),
                vouched: false,
                destination: Destination::Nodes(Recipients::Accounts(Arc::default())),
            };
            routes.remember(account(number), Arc::new(route));
        }
        assert!(routes.get(&account(0), Moment(0)).is_none(), "the oldest went");
        assert!(routes.get(&account(1), Moment(9)).is_some());
        assert!(routes.get(&account(1), Moment(10)).is_none());
        routes.tidy(Moment(9));
        assert_eq!(routes.0.len(), ROUTES_MAX);
        routes.tidy(Moment(10));
        assert_eq!(routes.0.capacity(), 0);
    }
}
