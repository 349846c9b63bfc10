use tim_core::conversation::MalformedEvent;

/// Why an address, a record or an event is refused. Nothing is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not an address.
    #[error("invalid address; expected `tim1` and 52 characters from a-z and 2-7")]
    Address,
    /// The text is not a cluster ID.
    #[error("invalid cluster ID; expected 52 characters that start with `12D3KooW`")]
    ClusterId,
    /// The input exceeds its limit in bytes.
    #[error("input exceeds the limit of {0} bytes")]
    TooLarge(usize),
    /// The bytes are damaged or have a newer format.
    #[error("input cannot be decoded; check that both clusters support the same protocol version")]
    Encoding,
    /// The signature does not match.
    #[error("invalid signature; check that both clusters use the same network name")]
    Signature,
    /// A record breaks a rule of its format.
    #[error("invalid record: {0}")]
    Record(&'static str),
    /// No honest cluster creates such an event.
    #[error(transparent)]
    Malformed(#[from] MalformedEvent),
    /// The body is not the one that the origin signed.
    #[error("the body does not match its hash; fetch the event from another cluster")]
    BodyHash,
    /// The content is not encrypted.
    #[error("the message is not encrypted; clusters exchange only end-to-end encrypted content")]
    Plaintext,
    /// The body is missing without a valid proof of its erasure.
    #[error("the body is missing without proof of erasure; fetch the event from another cluster")]
    UnprovenErasure,
    /// The sending cluster hosts no participant.
    #[error("the peer hosts no participant of the conversation; it must present a current host record")]
    PeerNotHost,
    /// The receiving cluster hosts no participant.
    #[error("this cluster hosts no participant of the conversation; look up the recipient's hosts again")]
    NotHostedHere,
    /// The recipient has [`MAX_OPEN_REQUESTS`](crate::MAX_OPEN_REQUESTS) unanswered friend requests.
    #[error("the recipient has too many open friend requests; retry later")]
    TooManyRequests,
    /// The first event of a room is not its creation by the founder.
    #[error("the room does not exist here; send its creation first")]
    NoRoom,
}
