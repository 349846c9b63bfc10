//! Empty buffers that a thread keeps for its next session, so that a frame seldom allocates and an idle
//! session holds no buffer.

use std::cell::RefCell;
use std::thread::LocalKey;

/// Per thread and kind of buffer.
const BUFFERS_MAX: usize = 128;
/// A larger buffer is freed.
const BYTES_MAX: usize = 4 << 10;

/// The type of a thread-local variable with buffers of one kind.
pub type Spares<T> = RefCell<Vec<T>>;

/// Returns a spare buffer, or else a new one.
pub fn take<T: Default + 'static>(spares: &'static LocalKey<Spares<T>>) -> T {
    let spare = spares.try_with(|spares| spares.borrow_mut().pop());
    spare.ok().flatten().unwrap_or_default()
}

/// Keeps an empty buffer that has allocated `bytes`, within the limits.
pub fn put<T: 'static>(spares: &'static LocalKey<Spares<T>>, buffer: T, bytes: usize) {
    // A thread that is ending has no spares.
    let _ = spares.try_with(|spares| {
        let mut spares = spares.borrow_mut();
        if (1..=BYTES_MAX).contains(&bytes) && spares.len() < BUFFERS_MAX {
            spares.push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_and_size_of_spare_buffers_are_limited() {
        thread_local! {
            static SPARES: Spares<Vec<u8>> = const { Spares::new(Vec::new()) };
        }
        put(&SPARES, Vec::with_capacity(BYTES_MAX + 1), BYTES_MAX + 1);
        assert_eq!(take(&SPARES).capacity(), 0);
        for _ in 0..=BUFFERS_MAX {
            put(&SPARES, Vec::with_capacity(8), 8);
        }
        let kept = std::iter::repeat_with(|| take(&SPARES)).take_while(|buffer| buffer.capacity() > 0);
        assert_eq!(kept.count(), BUFFERS_MAX);
    }
}
