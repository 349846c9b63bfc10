//! Planted bugs, for the simulator to find. The switches exist only with debug assertions, so no shipped binary has them.

/// Which bugs are planted. The default is none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Mutations {
    /// A home that meets a conflict reloads and runs the batch again by itself, behind what is queued.
    #[cfg(debug_assertions)]
    pub retry_in_home: bool,
    /// Look-ups go to the replica that only follows, and its "nobody" is believed.
    #[cfg(debug_assertions)]
    pub ask_other_replica: bool,
    /// "Nobody" is remembered by the home for a while.
    #[cfg(debug_assertions)]
    pub cache_nobody: bool,
    /// A delivery to cached sessions is not followed by a lookup.
    #[cfg(debug_assertions)]
    pub trust_locations: bool,
    /// A session without a position begins right before the message that came, not at the cursor.
    #[cfg(debug_assertions)]
    pub ignore_cursor: bool,
    /// Live messages overtake the backlog of their conversation.
    #[cfg(debug_assertions)]
    pub live_before_backlog: bool,
    /// A subscriber's node passes on every frame, whether it has heard its number or not.
    #[cfg(debug_assertions)]
    pub hear_any_number: bool,
    /// A pusher's node keeps to a relay that does not answer.
    #[cfg(debug_assertions)]
    pub keep_to_relay: bool,
    /// A home goes on delivering to whoever was in a room when it began.
    #[cfg(debug_assertions)]
    pub keep_members: bool,
    /// A session that has not handed a stored submission of its own on does not remember that its client waits for it.
    #[cfg(debug_assertions)]
    pub forget_echoes: bool,
    /// Any frame of a client counts as the confirmation of what the account wrote on its other devices.
    #[cfg(debug_assertions)]
    pub believe_any_frame: bool,
    /// A shipper counts foreign events as present at the peer without asking.
    #[cfg(debug_assertions)]
    pub no_relaying: bool,
    /// A node ignores gaps in the numbers of the pushes that it receives.
    #[cfg(debug_assertions)]
    pub miss_gap: bool,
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
    cache_nobody,
    trust_locations,
    ignore_cursor,
    live_before_backlog,
    hear_any_number,
    keep_to_relay,
    keep_members,
    forget_echoes,
    no_relaying,
    miss_gap,
    believe_any_frame
);
