//! Where a session's streams go, remembered for a moment.

use super::Whereabouts;
use std::sync::Arc;
use tim_core::id::{AccountId, RoomId, SessionId};
use tim_core::time::Moment;

/// Receivers that one session may stream to at once without asking anew each time.
const ROUTES_MAX: usize = 16;

/// To whom something goes that is not stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Receiver {
    /// An account.
    Account(AccountId),
    /// Everybody else in a room.
    Room(RoomId),
}

/// The sessions of a receiver.
#[derive(Debug)]
pub struct Route {
    /// When it has to be asked for again.
    pub until: Moment,
    /// Whether a room was asked in place of friendship.
    pub vouched: bool,
    /// Where the receiver is.
    pub sessions: Arc<Whereabouts>,
    /// Those of them that get nothing: the sender's own.
    pub without: Vec<SessionId>,
}

/// The routes of one session, newest last; empty for all who never stream.
#[derive(Debug, Default)]
pub struct Routes(Vec<(Receiver, Arc<Route>)>);

impl Routes {
    /// A route that may still be used.
    pub fn get(&self, to: &Receiver, now: Moment) -> Option<Arc<Route>> {
        let (_, route) = self.0.iter().find(|(receiver, _)| receiver == to)?;
        (route.until > now).then(|| Arc::clone(route))
    }

    /// Forgets what may not be used any more: the way to a large room is long.
    pub fn tidy(&mut self, now: Moment) {
        self.0.retain(|(_, route)| route.until > now);
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
    }

    /// Remembers a route.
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
    fn a_route_is_used_until_its_time_and_the_number_is_bounded() {
        let mut routes = Routes::default();
        let account = |number: usize| Receiver::Account(AccountId::new(format!("account{number}")).unwrap());
        for number in 0..=ROUTES_MAX {
            let route = Route {
                until: Moment(10),
                vouched: false,
                sessions: Arc::default(),
                without: Vec::new(),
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
