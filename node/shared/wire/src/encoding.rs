//! The two encodings a payload can have.

/// The encoding of a payload. A client chooses it per frame. The server uses the encoding of the login frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Encoding {
    /// Apache Thrift compact protocol, a bare struct.
    #[default]
    Thrift,
    /// UTF-8 JSON of the same struct, binaries as base64.
    Json,
}

impl Encoding {
    /// Both encodings, in the order of [`Self::index`].
    pub const ALL: [Self; 2] = [Self::Thrift, Self::Json];

    /// Returns an index for per-encoding caches.
    #[must_use]
    pub const fn index(self) -> usize {
        match self {
            Self::Thrift => 0,
            Self::Json => 1,
        }
    }
}
