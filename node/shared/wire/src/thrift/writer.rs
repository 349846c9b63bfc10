//! Writes the compact protocol.

use super::Kind;

/// A payload being written.
#[derive(Debug, Default)]
pub struct Writer {
    bytes: Vec<u8>,
}

impl Writer {
    /// Creates an empty payload.
    #[must_use]
    pub const fn new() -> Self {
        Self { bytes: Vec::new() }
    }

    /// Creates an empty payload with room for `capacity` bytes.
    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(capacity),
        }
    }

    /// Returns the written bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Writes one byte.
    pub fn byte(&mut self, byte: u8) {
        self.bytes.push(byte);
    }

    /// Writes bytes unchanged.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Writes an unsigned LEB128 number.
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.byte((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        self.byte(value as u8);
    }

    /// Writes a zigzag-encoded number of any width.
    pub fn i64(&mut self, value: i64) {
        self.varint(((value << 1) ^ (value >> 63)).cast_unsigned());
    }

    /// Writes length-prefixed bytes.
    pub fn binary(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.raw(bytes);
    }

    /// Writes the header of field `id` after the one numbered `previous`.
    pub fn field(&mut self, previous: i16, id: i16, kind: Kind) {
        match i32::from(id) - i32::from(previous) {
            delta @ 1..=15 => self.byte((delta as u8) << 4 | kind.code()),
            _ => {
                self.byte(kind.code());
                self.i64(i64::from(id));
            }
        }
    }

    /// Writes the end of a struct.
    pub fn stop(&mut self) {
        self.byte(0);
    }

    /// Writes a list's header.
    pub fn list(&mut self, kind: Kind, count: usize) {
        if count < 15 {
            self.byte((count as u8) << 4 | kind.code());
        } else {
            self.byte(0xf0 | kind.code());
            self.varint(count as u64);
        }
    }

    /// Writes a map's header.
    pub fn map(&mut self, key: Kind, value: Kind, count: usize) {
        self.varint(count as u64);
        if count > 0 {
            self.byte(key.code() << 4 | value.code());
        }
    }
}
