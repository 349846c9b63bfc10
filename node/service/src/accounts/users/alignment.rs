//! Synchronises a room's members with the external user database.

use super::external::ExternalDatabase;
use crate::error::Error;
use crate::mirror::{self, Difference};
use tim_core::conversation::{RoomBody, RoomCreation, RoomOperation, RoomProfile, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::Runtime;
use tim_telemetry::names::Attribute;
use tim_telemetry::{Kind, Span, attribute, names};

/// Synchronises a room, and returns whether it exists. A room without external members counts as missing, and
/// its stored members are left unchanged.
#[crate::boxed]
pub(super) async fn align(
    runtime: &Runtime,
    external: &ExternalDatabase,
    room: &RoomId,
) -> Result<bool, Error> {
    let mut span = Span::root(&names::ROOM_ALIGN, Kind::Internal);
    let aligned = align_within(runtime, external, room, &mut span).await;
    if let Err(refusal) = &aligned {
        span.fail(refusal.name());
    }
    aligned
}

async fn align_within(
    runtime: &Runtime,
    external: &ExternalDatabase,
    room: &RoomId,
    span: &mut Span,
) -> Result<bool, Error> {
    let wanted = external.room_members(runtime, room).await?;
    count(span, &names::ROOM_MEMBERS_WANTED, &wanted);
    if wanted.is_empty() {
        return Ok(false);
    }
    if let Some(report) = runtime
        .databases
        .write_error_of(&placement::room_conversation(room))
    {
        return Err(report.into());
    }
    let found = runtime.databases.rooms(std::slice::from_ref(room)).await;
    let found = found?.into_iter().flatten().next();
    let present = match &found {
        Some(_) => runtime.databases.room_accounts(room, &[Standing::MEMBER]).await,
        None => Ok(Vec::new()),
    };
    let difference = Difference::between(&present?, &wanted);
    count(span, &names::ROOM_MEMBERS_ADMITTED, &difference.admit);
    count(span, &names::ROOM_MEMBERS_DISMISSED, &difference.dismiss);
    if !found.is_some_and(|found| found.is_mirror()) {
        let empty = RoomCreation {
            id: room.clone(),
            private: true,
            profile: RoomProfile::default(),
        };
        let created = mirror::change_room(runtime, room, RoomOperation::Create, empty.to_body());
        created.await.map_err(as_temporary)?;
    }
    let changed = mirror::change_members(runtime, room, difference);
    changed.await.map_err(as_temporary)?;
    Ok(true)
}

fn count(span: &mut Span, name: &'static Attribute, accounts: &[AccountId]) {
    let number = i64::try_from(accounts.len()).unwrap_or(i64::MAX);
    span.set(attribute(name, number));
}

/// The user's request has broken no rule, so the home's refusal must not reach the user as its own.
fn as_temporary(error: Error) -> Error {
    if error.is_temporary() {
        return error;
    }
    Error::overloaded(&format!(
        "cannot synchronise the room's members, retry later: {error}"
    ))
}
