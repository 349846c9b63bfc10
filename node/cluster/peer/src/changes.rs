//! Encodes the pages of a node's [change log](tim_core::change_log).

use tim_core::change_log::{Mark, Page, Position};
use tim_proto::peer::v1 as peer;

/// Encodes the request for the marks after a position.
#[must_use]
pub fn request(Position { run, offset }: Position) -> peer::ReadChangesRequest {
    peer::ReadChangesRequest { run, offset }
}

/// Decodes [`request`].
#[must_use]
pub fn position(peer::ReadChangesRequest { run, offset }: peer::ReadChangesRequest) -> Position {
    Position { run, offset }
}

/// Encodes a page.
#[must_use]
pub fn reply(page: Page) -> peer::ReadChangesReply {
    peer::ReadChangesReply {
        run: page.next.run,
        offset: page.next.offset,
        is_complete: page.marks.is_some(),
        marks: page.marks.into_iter().flatten().map(Mark::code).collect(),
    }
}

/// Decodes [`reply`].
#[must_use]
pub fn page(reply: peer::ReadChangesReply) -> Page {
    let marks: Option<Vec<Mark>> = reply.marks.into_iter().map(Mark::from_code).collect();
    Page {
        next: Position {
            run: reply.run,
            offset: reply.offset,
        },
        marks: marks.filter(|_| reply.is_complete),
    }
}
