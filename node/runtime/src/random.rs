//! Random numbers for the state machines, which have no source of their own.

use rand::Rng;
use tim_core::id::{MessageKey, SessionId};

/// 64 random bits.
pub fn number() -> u64 {
    rand::rng().random()
}

/// Bytes for keys and nonces.
pub fn bytes<const LENGTH: usize>() -> [u8; LENGTH] {
    let mut bytes = [0; LENGTH];
    rand::rng().fill(&mut bytes[..]);
    bytes
}

/// Returns the key for a new message: a millisecond timestamp followed by random bytes, as in UUID version 7,
/// so that inserts go to the end of the database index.
pub fn message_key() -> MessageKey {
    let mut key: [u8; 16] = bytes();
    let [_, _, time @ ..] = crate::clock::wall_ms().to_be_bytes();
    for (byte, of_time) in key.iter_mut().zip(time) {
        *byte = of_time;
    }
    MessageKey(key)
}

/// Returns a random session ID, never zero.
pub fn session_id() -> SessionId {
    SessionId(number().max(1))
}

/// Returns a random delay between 0.5 and 1.5 times `middle_ms`.
pub fn jittered_ms(middle_ms: u64) -> u64 {
    middle_ms / 2 + rand::rng().random_range(0..=middle_ms)
}
