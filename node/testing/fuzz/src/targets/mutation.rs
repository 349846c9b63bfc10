//! Helpers for values that random bytes never resemble, such as signed ones. The input then describes changes
//! to a valid value.

use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// The memory that a decoder may use per byte of its input, and for any input. A short JSON element becomes a
/// much larger value.
const MEMORY_PER_BYTE: usize = 256;
const MEMORY_BYTES_MIN: usize = 256 << 10;

/// Applies one change for every four bytes of `changes`: its kind, its position in two bytes, and a value.
pub(super) fn mutated(valid: &[u8], changes: &[u8]) -> Vec<u8> {
    let mut bytes = valid.to_vec();
    for &[kind, high, low, value] in changes.as_chunks::<4>().0 {
        let position = usize::from(u16::from_be_bytes([high, low])) % (bytes.len() + 1);
        match kind % 4 {
            0 if position < bytes.len() => bytes[position] ^= value,
            1 if position < bytes.len() => {
                bytes.remove(position);
            }
            2 => bytes.truncate(position),
            _ => bytes.insert(position, value),
        }
    }
    bytes
}

/// [`mutated`] for a text.
pub(super) fn mutated_text(valid: &str, changes: &[u8]) -> String {
    String::from_utf8_lossy(&mutated(valid.as_bytes(), changes)).into_owned()
}

/// Runs a decoder, whose memory must be in proportion to its input whatever lengths that declares.
pub(super) fn bounded<T>(input_bytes: usize, decode: impl FnOnce() -> T) -> T {
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let decoded = decode();
    let used = ALLOCATOR.peak_usage().saturating_sub(before);
    let allowed = MEMORY_BYTES_MIN + MEMORY_PER_BYTE * input_bytes;
    assert!(used <= allowed, "{used} bytes for an input of {input_bytes}");
    decoded
}
