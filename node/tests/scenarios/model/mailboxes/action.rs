//! The vocabulary of mailbox histories. Any subsequence of a history is a history.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Topology {
    /// Two nodes that share two databases.
    Cluster,
    /// Two data centres of one node.
    DataCenters,
}

/// One of the two nodes.
pub(super) type Site = usize;
/// Connection `n` goes to site `n % 2`.
pub(super) type Connection = usize;
pub(super) const CONNECTIONS: usize = 4;
pub(super) type Mailbox = u8;
pub(super) const MAILBOXES: u8 = 6;

impl Topology {
    /// Returns the number of a site's cluster.
    pub(super) fn cluster(self, site: Site) -> usize {
        if self == Self::Cluster { 0 } else { site }
    }

    pub(super) fn clusters(self) -> std::ops::RangeInclusive<usize> {
        0..=self.cluster(1)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// An account requests this many tokens for a mailbox.
    Tokens(Site, Mailbox, u32),
    Call(Connection, Mailbox, Key, Proof, Op),
    /// The owner tries to delete a mailbox on a connection with a login.
    LoggedIn(Site, Mailbox),
    /// The owner puts this many entries, with successive numbers.
    Burst(Connection, Mailbox, Data, u16, Meanwhile),
    Reconnect(Connection),
    /// Starts to copy the mailboxes to the cluster's other database, until [`Meanwhile::Cutover`].
    Move(Site),
    Cut,
    Heal,
    /// The clients disconnect for this many days.
    Sleep(u32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Op {
    /// With the write key and `invitationSeconds`.
    Create(Token, Key, Option<i64>),
    /// With the key that replaces an invitation's.
    Put(Data, Option<Key>),
    /// Reads all pages. The flag is `subscribe`.
    Fetch(Position, Option<bool>),
    Trim(Position),
    Delete,
}

/// Each mailbox has its own `Owner`. The other keys are the same for all.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Owner,
    Writer,
    Guest,
    Rival,
    /// The owner of the next mailbox.
    Neighbour,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Proof {
    Valid,
    /// Valid on the node's other connection.
    Replayed,
    /// Valid for the next mailbox.
    Misdirected,
    /// Signed by an unrelated key.
    Forged,
}

/// The token that a request presents. A token that has not been issued is all zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Token {
    /// The mailbox's latest, even if it has been used.
    Own,
    /// The token of the next mailbox.
    Foreign,
    /// The mailbox's latest, with the following period.
    Misdated,
}

/// `Latest` and `Older` are where earlier fetches ended, at any site. Without any, they are the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    Start,
    Latest,
    Older,
    Malformed,
}

/// An entry's number and size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Data(pub(super) u16, pub(super) usize);

impl Data {
    pub(super) fn series(self, count: u16) -> impl Iterator<Item = Self> {
        (self.0..self.0 + count).map(move |number| Self(number, self.1))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Meanwhile {
    Nothing,
    /// The node is killed, and the client repeats the puts that were in flight.
    Crash,
    /// The cluster's repartition ends.
    Cutover,
}
