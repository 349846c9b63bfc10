//! The open connections to nodes. Each takes about 70 kB, so only the most recently used ones are kept.

use std::collections::VecDeque;

/// With more nodes than this in all clusters, each poll connects again.
const CONNECTIONS_MAX: usize = 64;

/// Connections with their pods' UIDs, the least recently used first. An evicted one closes when its calls
/// have ended.
pub(super) struct Pool<T>(VecDeque<(String, T)>);

impl<T> Default for Pool<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Clone> Pool<T> {
    pub(super) fn get(&mut self, uid: &str) -> Option<T> {
        let connection = self.remove(uid)?;
        self.0.push_back((uid.to_owned(), connection.clone()));
        Some(connection)
    }

    pub(super) fn insert(&mut self, uid: &str, connection: T) {
        self.remove(uid);
        if self.0.len() == CONNECTIONS_MAX {
            self.0.pop_front();
        }
        self.0.push_back((uid.to_owned(), connection));
    }

    pub(super) fn remove(&mut self, uid: &str) -> Option<T> {
        let index = self.0.iter().position(|(other, _)| other == uid)?;
        self.0.remove(index).map(|(_, connection)| connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_of_deleted_pods_are_evicted_and_a_polled_one_stays() {
        let mut pool = Pool::default();
        pool.insert("polled", 0);
        for number in 1..=CONNECTIONS_MAX {
            pool.insert(&number.to_string(), number);
            assert_eq!(pool.get("polled"), Some(0));
        }
        assert_eq!([pool.get("1"), pool.get("2")], [None, Some(2)]);
    }
}
