//! Splits a client's large WebSocket frames into fragments as they arrive.
//!
//! The WebSocket library keeps the buffer of a connection's largest frame until the connection ends, so after
//! a message of 8 MiB an idle session would hold 8 MiB. It joins fragments in memory that it does free. Large
//! frames are therefore passed to it as if the client had fragmented them.

/// Payload size of a fragment. A multiple of four, so that the mask stays aligned.
pub(super) const PART_BYTES: u64 = 4 << 10;
/// The longest header: two bytes, a length of eight, a mask of four.
const HEADER_BYTES_MAX: usize = 14;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const LENGTH_OF_TWO_BYTES: u8 = 126;
const LENGTH_OF_EIGHT_BYTES: u8 = 127;

/// The splitting state of one client's byte stream.
#[derive(Debug, Default)]
pub(super) struct Parts {
    /// A larger frame is not split, so that the library rejects it by its header.
    payload_max: u64,
    /// Payload bytes that remain before the next header.
    payload: u64,
    /// An incomplete header, held back until it is complete.
    begun: Vec<u8>,
    /// The rest of the frame that is being split.
    rest: Option<Box<Rest>>,
}

/// The remainder of a frame after the current fragment.
#[derive(Debug)]
struct Rest {
    payload: u64,
    final_bit: u8,
    mask: [u8; 4],
}

/// A frame header as received.
struct Header {
    bytes: usize,
    payload: u64,
}

/// Parses a header, or returns `None` if it is incomplete. An unmasked frame is invalid from a client, and
/// closes the connection elsewhere.
fn header(bytes: &[u8]) -> Option<Header> {
    let [_, second, rest @ ..] = bytes else {
        return None;
    };
    let mask = if second & MASKED == 0 { 0 } else { 4 };
    let (length, payload) = match second & !MASKED {
        LENGTH_OF_TWO_BYTES => (2, u64::from(u16::from_be_bytes(*rest.first_chunk()?))),
        LENGTH_OF_EIGHT_BYTES => (8, u64::from_be_bytes(*rest.first_chunk()?)),
        short => (0, u64::from(short)),
    };
    let bytes = 2 + length + mask;
    (rest.len() + 2 >= bytes).then_some(Header { bytes, payload })
}

impl Parts {
    /// Creates a splitter for frames of up to `payload_max` bytes.
    pub(super) fn of_frames_up_to(payload_max: usize) -> Self {
        Self {
            payload_max: payload_max as u64,
            ..Self::default()
        }
    }

    /// Consumes `input`, and appends the resulting frames to `output`.
    pub(super) fn push(&mut self, mut input: &[u8], output: &mut Vec<u8>) {
        loop {
            let taken = input
                .len()
                .min(usize::try_from(self.payload).unwrap_or(usize::MAX));
            let (payload, behind) = input.split_at(taken);
            output.extend_from_slice(payload);
            self.payload -= taken as u64;
            input = behind;
            if self.payload > 0 {
                return;
            }
            if self.rest.is_some() {
                self.begin_part(output);
                continue;
            }
            if input.is_empty() {
                return;
            }
            input = self.read_header(input, output);
        }
    }

    /// Consumes `input`, which starts at a header, and returns true if it can be forwarded unchanged. This is
    /// the common case.
    pub(super) fn pass(&mut self, mut input: &[u8]) -> bool {
        if !self.begun.is_empty() {
            return false;
        }
        let mut left = 0;
        while !input.is_empty() {
            let Some(Header { bytes, payload }) = header(input).filter(|header| header.payload <= PART_BYTES)
            else {
                return false;
            };
            let behind = &input[bytes..];
            let here = behind.len().min(usize::try_from(payload).unwrap_or(usize::MAX));
            left = payload - here as u64;
            input = &behind[here..];
        }
        self.payload = left;
        true
    }

    /// Returns how many of the next bytes can be forwarded unchanged.
    pub(super) fn unchanged(&self) -> usize {
        usize::try_from(self.payload).unwrap_or(usize::MAX)
    }

    /// Records that `bytes` of them were forwarded.
    pub(super) fn passed(&mut self, bytes: usize) {
        self.payload -= bytes as u64;
    }

    /// Consumes a header or part of one, and returns the remaining input.
    fn read_header<'a>(&mut self, input: &'a [u8], output: &mut Vec<u8>) -> &'a [u8] {
        let known = self.begun.len();
        let more = input.len().min(HEADER_BYTES_MAX - known);
        self.begun.extend_from_slice(&input[..more]);
        let Some(Header { bytes, payload }) = header(&self.begun) else {
            return &input[more..];
        };
        let begun = std::mem::take(&mut self.begun);
        let mask = begun[..bytes]
            .last_chunk::<4>()
            .filter(|_| begun[1] & MASKED != 0);
        match mask {
            Some(mask) if payload > PART_BYTES && payload <= self.payload_max => {
                self.rest = Some(Box::new(Rest {
                    payload: payload - PART_BYTES,
                    final_bit: begun[0] & FINAL,
                    mask: *mask,
                }));
                self.payload = PART_BYTES;
                write_header(begun[0] & !FINAL, PART_BYTES, *mask, output);
            }
            _ => {
                self.payload = payload;
                output.extend_from_slice(&begun[..bytes]);
            }
        }
        &input[bytes - known..]
    }

    /// Writes the continuation header of the frame's next fragment.
    fn begin_part(&mut self, output: &mut Vec<u8>) {
        let Some(rest) = &mut self.rest else { return };
        let payload = rest.payload.min(PART_BYTES);
        rest.payload -= payload;
        let is_last = rest.payload == 0;
        let first = if is_last { rest.final_bit } else { 0 };
        write_header(first, payload, rest.mask, output);
        self.payload = payload;
        if is_last {
            self.rest = None;
        }
    }
}

fn write_header(first: u8, payload: u64, mask: [u8; 4], output: &mut Vec<u8>) {
    output.extend_from_slice(&[first, MASKED | LENGTH_OF_EIGHT_BYTES]);
    output.extend_from_slice(&payload.to_be_bytes());
    output.extend_from_slice(&mask);
}

#[cfg(test)]
mod tests {
    use super::*;

    const MASK: [u8; 4] = [1, 2, 3, 4];

    fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
        let mut frame = vec![first];
        match payload.len() {
            length @ 0..126 => frame.push(MASKED | length as u8),
            length @ 126..65_536 => {
                frame.push(MASKED | LENGTH_OF_TWO_BYTES);
                frame.extend_from_slice(&(length as u16).to_be_bytes());
            }
            length => {
                frame.push(MASKED | LENGTH_OF_EIGHT_BYTES);
                frame.extend_from_slice(&(length as u64).to_be_bytes());
            }
        }
        frame.extend_from_slice(&MASK);
        frame.extend(
            payload
                .iter()
                .zip(MASK.iter().cycle())
                .map(|(byte, mask)| byte ^ mask),
        );
        frame
    }

    /// Returns each frame's first byte and unmasked payload.
    fn frames(mut bytes: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut frames = Vec::new();
        while !bytes.is_empty() {
            let header = header(bytes).unwrap();
            let (frame, behind) = bytes.split_at(header.bytes + header.payload as usize);
            let (head, payload) = frame.split_at(header.bytes);
            let mask = head.last_chunk::<4>().unwrap().iter().cycle();
            frames.push((
                head[0],
                payload.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect(),
            ));
            bytes = behind;
        }
        frames
    }

    /// Returns the expected fragments of a frame.
    fn cut(first: u8, payload: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut parts: Vec<_> = payload
            .chunks(PART_BYTES as usize)
            .map(|part| (0, part.to_vec()))
            .collect();
        parts.last_mut().unwrap().0 |= first & FINAL;
        parts[0].0 |= first & !FINAL;
        parts
    }

    #[test]
    fn only_large_frames_are_split_for_any_read_size() {
        let large: Vec<u8> = (0..200_000_u32).map(|number| number as u8).collect();
        let part = PART_BYTES as usize;
        // Pings may arrive between a message's fragments, and a fragment may itself be large.
        let said = [
            (0x82, &b"small"[..]),
            (0x82, &large),
            (0x01, &large[..part]),
            (0x89, b"ping"),
            (0x80, &large[..=part]),
            (0x82, &large[..200]),
        ];
        let sent: Vec<u8> = said
            .iter()
            .flat_map(|(first, payload)| frame(*first, payload))
            .collect();
        let expected: Vec<_> = said
            .iter()
            .flat_map(|(first, payload)| cut(*first, payload))
            .collect();
        for piece in [1, 3, 13, 512, 100_000, sent.len()] {
            let mut parts = Parts::of_frames_up_to(1 << 20);
            let mut output = Vec::new();
            for piece in sent.chunks(piece) {
                if parts.unchanged() == 0 && parts.rest.is_none() && parts.pass(piece) {
                    output.extend_from_slice(piece);
                } else {
                    parts.push(piece, &mut output);
                }
            }
            assert!(frames(&output) == expected, "in pieces of {piece}");
            assert_eq!((parts.payload, parts.begun.capacity()), (0, 0));
        }
    }

    #[test]
    fn invalid_client_frames_pass_unchanged() {
        let without_mask = [0x82, 0x7f, 0, 0, 0, 0, 0, 1, 0, 0];
        let too_long = [0x82, 0xff, 0, 0, 0, 1, 0, 0, 0, 0, 1, 2, 3, 4];
        for header in [&without_mask[..], &too_long] {
            let sent = [header, b"what follows"].concat();
            let mut parts = Parts::of_frames_up_to(1 << 20);
            let mut output = Vec::new();
            sent.chunks(3).for_each(|piece| parts.push(piece, &mut output));
            assert_eq!(output, sent);
        }
    }
}
