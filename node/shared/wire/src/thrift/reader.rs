//! Reads the compact protocol from a byte slice.

use bytes::Bytes;

use super::{DEPTH_MAX, Kind};
use crate::DecodeError;
use crate::element_memory::ElementMemory;

/// Number and kind of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FieldHeader {
    /// The field's number in its struct.
    pub id: i16,
    /// The kind of its value.
    pub kind: Kind,
}

/// A cursor over a payload. Every method either consumes what it returns or fails. After a failure, the
/// reader is unusable.
#[derive(Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
    /// The buffer behind `bytes`, so that binaries can share it instead of being copied.
    shared: Option<&'a Bytes>,
    depth: usize,
    element_memory: ElementMemory,
}

impl<'a> Reader<'a> {
    /// Reads a slice; binaries are copied out of it.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            position: 0,
            shared: None,
            depth: 0,
            element_memory: ElementMemory::of_payload(bytes.len()),
        }
    }

    /// Reads a shared buffer; binaries stay slices of it.
    #[must_use]
    pub fn of_shared(bytes: &'a Bytes) -> Self {
        Self {
            shared: Some(bytes),
            ..Self::new(bytes)
        }
    }

    /// Reads a shared buffer without a memory budget, because it was checked on arrival. It may have shrunk
    /// since, or have arrived in the other encoding, so a budget from its current length could wrongly reject
    /// it.
    pub(crate) fn of_measured(bytes: &'a Bytes) -> Self {
        Self {
            element_memory: ElementMemory::unlimited(),
            ..Self::of_shared(bytes)
        }
    }

    /// Returns the number of bytes read.
    #[must_use]
    pub const fn position(&self) -> usize {
        self.position
    }

    fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }

    /// Enters a struct, a list or a map.
    pub(crate) fn enter(&mut self) -> Result<(), DecodeError> {
        if self.depth == DEPTH_MAX {
            return Err(DecodeError::Depth { limit: DEPTH_MAX });
        }
        self.depth += 1;
        Ok(())
    }

    /// Leaves the innermost struct, list or map.
    pub(crate) fn leave(&mut self) {
        self.depth = self.depth.saturating_sub(1);
    }

    /// Charges the memory of one decoded element.
    pub(crate) fn charge(&mut self, memory: usize) -> Result<(), DecodeError> {
        self.element_memory.charge(memory)
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// The payload has ended.
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        let byte = *self.bytes.get(self.position).ok_or(DecodeError::Truncated {
            position: self.position,
        })?;
        self.position += 1;
        Ok(byte)
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let end = self
            .position
            .checked_add(length)
            .filter(|end| *end <= self.bytes.len());
        let end = end.ok_or(DecodeError::Truncated {
            position: self.position,
        })?;
        let taken = &self.bytes[self.position..end];
        self.position = end;
        Ok(taken)
    }

    /// Reads an unsigned LEB128 number.
    ///
    /// # Errors
    /// It is truncated or exceeds 64 bits.
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        let begin = self.position;
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            let digit = u64::from(byte & 0x7f);
            if shift == 63 && digit > 1 {
                break;
            }
            value |= digit << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Varint { position: begin })
    }

    /// Reads a zigzag-encoded number.
    ///
    /// # Errors
    /// As [`Self::varint`].
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        let raw = self.varint()?;
        Ok((raw >> 1).cast_signed() ^ -((raw & 1).cast_signed()))
    }

    /// Reads a zigzag-encoded number into a smaller type.
    ///
    /// # Errors
    /// As [`Self::varint`], or the number does not fit.
    pub fn small<T: TryFrom<i64>>(&mut self) -> Result<T, DecodeError> {
        let begin = self.position;
        T::try_from(self.i64()?).map_err(|_| DecodeError::Varint { position: begin })
    }

    /// Reads a count of items that take at least `bytes_each` bytes, and checks it against the remaining
    /// input.
    fn length(&mut self, bytes_each: usize) -> Result<usize, DecodeError> {
        let begin = self.position;
        let length = self.varint()?;
        self.bounded(length, bytes_each, begin)
    }

    fn bounded(&self, length: u64, bytes_each: usize, begin: usize) -> Result<usize, DecodeError> {
        let remaining = self.remaining();
        usize::try_from(length)
            .ok()
            .filter(|length| length.saturating_mul(bytes_each) <= remaining)
            .ok_or(DecodeError::Length {
                length,
                position: begin,
                remaining,
            })
    }

    /// Reads length-prefixed bytes.
    ///
    /// # Errors
    /// The length exceeds the remaining input.
    pub fn binary(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.length(1)?;
        self.take(length)
    }

    /// Reads length-prefixed bytes as a slice of the shared buffer, or as a copy if there is none.
    ///
    /// # Errors
    /// As [`Self::binary`].
    pub fn binary_shared(&mut self) -> Result<Bytes, DecodeError> {
        let taken = self.binary()?;
        Ok(match self.shared {
            Some(shared) => shared.slice(self.position - taken.len()..self.position),
            None => Bytes::copy_from_slice(taken),
        })
    }

    /// Reads a string.
    ///
    /// # Errors
    /// As [`Self::binary`], or the string is not UTF-8.
    pub fn text(&mut self) -> Result<&'a str, DecodeError> {
        let begin = self.position;
        std::str::from_utf8(self.binary()?).map_err(|_| DecodeError::Text { position: begin })
    }

    /// Reads the header of the field after the one numbered `previous`. Returns `None` at the end of the
    /// struct.
    ///
    /// # Errors
    /// The header is truncated, has an unknown kind, or has a number beyond 16 bits.
    pub fn field(&mut self, previous: i16) -> Result<Option<FieldHeader>, DecodeError> {
        let begin = self.position;
        let byte = self.byte()?;
        if byte == 0 {
            return Ok(None);
        }
        let kind = self.kind(byte & 0x0f, begin)?;
        let id = match i16::from(byte >> 4) {
            0 => self.small()?,
            delta => previous
                .checked_add(delta)
                .ok_or(DecodeError::Varint { position: begin })?,
        };
        Ok(Some(FieldHeader { id, kind }))
    }

    fn kind(&self, code: u8, position: usize) -> Result<Kind, DecodeError> {
        Kind::from_code(code).ok_or(DecodeError::Kind { code, position })
    }

    /// Reads a list's header: the kind and number of its elements.
    ///
    /// # Errors
    /// The announced count exceeds the remaining input.
    pub fn list(&mut self) -> Result<(Kind, usize), DecodeError> {
        let begin = self.position;
        let byte = self.byte()?;
        let kind = self.kind(byte & 0x0f, begin)?;
        let count = match byte >> 4 {
            15 => self.length(1)?,
            short => self.bounded(u64::from(short), 1, begin)?,
        };
        Ok((kind, count))
    }

    /// Reads a map's header: the kinds of its keys and values, and their number. Returns `None` for an empty
    /// map.
    ///
    /// # Errors
    /// The announced count exceeds the remaining input.
    pub fn map(&mut self) -> Result<Option<(Kind, Kind, usize)>, DecodeError> {
        let count = self.length(2)?;
        if count == 0 {
            return Ok(None);
        }
        let begin = self.position;
        let byte = self.byte()?;
        Ok(Some((
            self.kind(byte >> 4, begin)?,
            self.kind(byte & 0x0f, begin)?,
            count,
        )))
    }

    /// Skips a field's value.
    ///
    /// # Errors
    /// The value is malformed, so its end cannot be found.
    pub fn skip(&mut self, kind: Kind) -> Result<(), DecodeError> {
        match kind {
            Kind::True | Kind::False => Ok(()),
            Kind::I8 => self.byte().map(drop),
            Kind::I16 | Kind::I32 | Kind::I64 => self.varint().map(drop),
            Kind::Double => self.take(8).map(drop),
            Kind::Uuid => self.take(16).map(drop),
            Kind::Binary => self.binary().map(drop),
            Kind::List | Kind::Set => {
                let (element, count) = self.list()?;
                self.skip_elements(element, count)
            }
            Kind::Map => match self.map()? {
                Some((key, value, count)) => self.skip_pairs(key, value, count),
                None => Ok(()),
            },
            Kind::Struct => self.skip_struct(),
        }
    }

    pub(crate) fn skip_elements(&mut self, kind: Kind, count: usize) -> Result<(), DecodeError> {
        self.enter()?;
        for _ in 0..count {
            self.skip_element(kind)?;
        }
        self.leave();
        Ok(())
    }

    pub(crate) fn skip_pairs(&mut self, key: Kind, value: Kind, count: usize) -> Result<(), DecodeError> {
        self.enter()?;
        for _ in 0..count {
            self.skip_element(key)?;
            self.skip_element(value)?;
        }
        self.leave();
        Ok(())
    }

    /// In lists and maps a bool is a byte of its own; everything else is as in a field.
    fn skip_element(&mut self, kind: Kind) -> Result<(), DecodeError> {
        match kind {
            Kind::True | Kind::False => self.byte().map(drop),
            other => self.skip(other),
        }
    }

    fn skip_struct(&mut self) -> Result<(), DecodeError> {
        self.enter()?;
        let mut previous = 0;
        while let Some(header) = self.field(previous)? {
            previous = header.id;
            self.skip(header.kind)?;
        }
        self.leave();
        Ok(())
    }

    /// Returns the bytes between two positions of this payload.
    pub(crate) fn between(&self, begin: usize, end: usize) -> &'a [u8] {
        self.bytes.get(begin..end).unwrap_or_default()
    }
}
