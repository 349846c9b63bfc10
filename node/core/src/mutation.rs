//! Planted bugs, for the simulator to find. The switches exist only with debug assertions, so no shipped
//! binary has them.

/// Which bugs are planted. The default is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Mutations {
    /// After a conflict, a home reloads and retries the batch itself, behind the queued submissions.
    #[cfg(debug_assertions)]
    pub retry_in_home: bool,
    /// Lookups go to the follower replica, and its offline result is trusted.
    #[cfg(debug_assertions)]
    pub ask_other_replica: bool,
    /// A journal's reader never asks for the IDs that it has skipped.
    #[cfg(debug_assertions)]
    pub ignore_gaps: bool,
    /// The home caches offline results for a while.
    #[cfg(debug_assertions)]
    pub cache_nobody: bool,
    /// A delivery to cached sessions is not followed by a lookup.
    #[cfg(debug_assertions)]
    pub trust_locations: bool,
    /// A session without a position starts just before the message that arrived, instead of at the cursor.
    #[cfg(debug_assertions)]
    pub ignore_cursor: bool,
    /// Live messages overtake the backlog of their conversation.
    #[cfg(debug_assertions)]
    pub live_before_backlog: bool,
    /// A subscriber's node forwards every frame, even if it has already seen its number.
    #[cfg(debug_assertions)]
    pub hear_any_number: bool,
    /// A publisher's node keeps using an unresponsive relay.
    #[cfg(debug_assertions)]
    pub keep_to_relay: bool,
    /// A home keeps delivering to the members that a room had when its tenure began.
    #[cfg(debug_assertions)]
    pub keep_members: bool,
    /// A session forgets that its client is waiting for the echo of a stored submission that has not been
    /// delivered yet.
    #[cfg(debug_assertions)]
    pub forget_echoes: bool,
    /// Any frame from a client acknowledges the messages that the account sent from its other devices.
    #[cfg(debug_assertions)]
    pub believe_any_frame: bool,
    /// A shipper counts foreign events as present at the peer without asking.
    #[cfg(debug_assertions)]
    pub no_relaying: bool,
    /// A node passes a large room's entries to sessions whose account may have been removed.
    #[cfg(debug_assertions)]
    pub ignore_removals: bool,
    /// A registration is sent again after every timeout, without a limit, and its late response is ignored.
    #[cfg(debug_assertions)]
    pub retry_eagerly: bool,
}

// A switch that lacks its `cfg` fails every release build.
const _: () = assert!(cfg!(debug_assertions) || size_of::<Mutations>() == 0);

macro_rules! switches {
    ($($name:ident),* $(,)?) => {
        impl Mutations {
            $(
                /// Whether this bug is planted.
                #[must_use]
                pub(crate) fn $name(self) -> bool {
                    #[cfg(debug_assertions)]
                    return self.$name;
                    #[cfg(not(debug_assertions))]
                    return false;
                }
            )*
        }
    };
}

switches!(
    retry_in_home,
    ask_other_replica,
    ignore_gaps,
    cache_nobody,
    trust_locations,
    ignore_cursor,
    live_before_backlog,
    hear_any_number,
    keep_to_relay,
    keep_members,
    forget_echoes,
    no_relaying,
    ignore_removals,
    retry_eagerly,
    believe_any_frame
);
