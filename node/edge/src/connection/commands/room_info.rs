//! Command 42, the details of rooms. Those of a private room are for its members and invitees. Founder and
//! managers change them.

use super::information::{Found, Subject};
use super::message;
use crate::connection::Connection;
use crate::refusal::Refusal;
use futures::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::Room;
use tim_core::id::{AccountId, RoomId};
use tim_node_service::names::{NAME_BYTES_MAX, PREFIX};
use tim_node_service::{Error, Service, tim};
use tim_wire::structs::node_kind;
use tim_wire::{Command, Encoding, TimNodes, TimRoomBean, WireStruct};

/// Rooms that exist and have not been cancelled.
pub(super) struct Rooms;

impl Subject for Rooms {
    /// An ID, or `name:NAME` for a declared room.
    type Id = String;
    type Bean = TimRoomBean;

    const EXPENDABLE: &'static [fn(&mut TimRoomBean)] = &[
        |room| room.extra = None,
        |room| room.extend = None,
        |room| room.cover = None,
        |room| room.managers = None,
        |room| room.label = None,
        |room| room.topic = None,
    ];

    fn id(text: String) -> Option<String> {
        (text.len() <= PREFIX.len() + NAME_BYTES_MAX).then_some(text)
    }

    fn read(
        service: Arc<Service>,
        viewer: AccountId,
        texts: Vec<String>,
    ) -> BoxFuture<'static, Result<Vec<Found<TimRoomBean>>, Error>> {
        Box::pin(async move {
            let mut ids = Vec::with_capacity(texts.len());
            for text in texts {
                let declared = match text.strip_prefix(PREFIX) {
                    Some(name) => service.find_declared_room(&viewer, name).await?,
                    None => None,
                };
                ids.extend(declared.or_else(|| RoomId::new(text).ok()));
            }
            let found = service.access.rooms(&viewer, ids).await?;
            let told = found.into_iter().map(|(id, room)| {
                let bean = room.as_deref().map_or_else(private, bean);
                Found {
                    id: id.as_str().to_owned(),
                    bytes: bean.encode_payload(Encoding::Thrift).len(),
                    bean,
                }
            });
            Ok(told.collect())
        })
    }

    fn answer(found: BTreeMap<String, TimRoomBean>) -> TimNodes {
        TimNodes {
            ntype: node_kind::ROOM_INFO,
            roommap: Some(found),
            ..TimNodes::default()
        }
    }
}

/// A non-member learns only that it can request to join.
fn private() -> TimRoomBean {
    TimRoomBean {
        gtype: Some(tim::PRIVATE_ROOM),
        ..TimRoomBean::default()
    }
}

/// Converts a room to its wire form.
fn bean(room: &Room) -> TimRoomBean {
    let profile = room.profile.clone();
    let managers = room.managers.iter().map(|manager| manager.as_str().to_owned());
    TimRoomBean {
        founder: room.founder().map(|founder| founder.as_str().to_owned()),
        managers: (!room.managers.is_empty()).then(|| managers.collect()),
        cover: profile.cover,
        topic: profile.topic,
        label: profile.label,
        gtype: Some(if room.private {
            tim::PRIVATE_ROOM
        } else {
            tim::OPEN_ROOM
        }),
        kind: profile.kind,
        create_time: Some(room.created_ns),
        extend: profile.extend,
        // The rest of a declared room's `extra` is the server's own.
        extra: room
            .declaration()
            .map(|declared| declared.to_extra())
            .or(profile.extra),
    }
}

/// Handles an update, which the room's home authorises.
pub(super) fn change(connection: &mut Connection, nodes: TimNodes) {
    let mut given = nodes.roommap.unwrap_or_default().into_iter();
    let command = match (given.next(), given.next()) {
        (Some((room, given)), None) => tim::room_update(&connection.edge.runtime.ids, &room, given),
        _ => Err(Error::Invalid(
            "nodes.roommap: must contain exactly one room, keyed by its ID".to_owned(),
        )),
    };
    message::submit(connection, Command::Nodes, command, |connection, error| {
        Refusal::from(error).answer(connection, Command::Nodes.tim_type());
    });
}
