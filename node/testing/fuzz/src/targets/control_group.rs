//! The payloads that control group members send each other inside Raft messages. The first line is a state,
//! from a snapshot or a peer, and each further line is a log command. Any accepted input must leave a map
//! that covers every slot, and a state that round-trips.

use tim_core::control::{Command, ControlState};
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;

pub(super) fn check(input: &[u8]) {
    let mut lines = input.split(|byte| *byte == b'\n');
    let first = lines.next().unwrap_or_default();
    let mut state: ControlState = serde_json::from_slice(first).unwrap_or_default();
    check_state(&state);
    for line in lines {
        if let Ok(command) = serde_json::from_slice::<Command>(line) {
            state.apply(command);
            check_state(&state);
        }
    }
}

fn check_state(state: &ControlState) {
    let written = serde_json::to_vec(state).expect("a state can be written");
    let read: ControlState = serde_json::from_slice(&written).expect("what was written can be read");
    assert_eq!(&read, state);
    let _ = state.running();
    let Some(map) = &state.map else {
        return;
    };
    let mut from = Slot(0);
    for range in map.ranges() {
        assert_eq!(range.from, from);
        assert_eq!(map.range_of(from), range);
        from = map.end_of(from);
    }
    assert_eq!(from, Slot(SLOT_COUNT));
}
