//! `tim rooms`.

use super::lists;
use crate::admin_api::{Call, Endpoint, with_query};
use crate::arguments::{AdminOptions, Global, RoomsAction};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::write_document;
use crate::terminal::Terminal;
use hyper::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SCHEMA_VERSION: u32 = 1;

/// The result of `tim rooms erase-deleted`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RoomErasureDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Number of rooms whose erasure has begun.
    pub rooms: u64,
}

#[derive(Deserialize)]
struct Step {
    begun: u64,
    next: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// The node is unreachable or refuses the request.
pub async fn run(terminal: &Terminal, global: &Global, action: &RoomsAction) -> Outcome {
    match action {
        RoomsAction::List(arguments) => lists::rooms(terminal, global, arguments).await,
        RoomsAction::EraseDeleted(admin) => erase_deleted(terminal, global, admin).await,
    }
}

async fn erase_deleted(terminal: &Terminal, global: &Global, admin: &AdminOptions) -> Outcome {
    let endpoint = Endpoint::open(global, admin).await?;
    let mut rooms = 0;
    let mut after: Option<String> = None;
    loop {
        let path = with_query("/deleted-rooms/erasure", &[("after", after.as_deref())]);
        let call = Call {
            method: Method::POST,
            ..Call::get(&path)
        };
        let step: Step = endpoint.waiting(terminal, &call).await?;
        rooms += step.begun;
        after = step.next;
        if after.is_none() {
            break;
        }
    }
    if global.output.is_document() {
        let document = RoomErasureDocument {
            schema_version: SCHEMA_VERSION,
            rooms,
        };
        write_document(terminal, global.output, &document)?;
    } else {
        terminal.result(format!("Deleted rooms that the nodes now erase: {rooms}"));
    }
    Ok(Exit::Done)
}
