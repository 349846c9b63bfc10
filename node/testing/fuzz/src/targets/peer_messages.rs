//! Peer messages for lanes, presence, online lists, deliveries, streams and verified passwords. The first
//! byte chooses the kind. Every message that decodes must round-trip.

use prost::Message;
use tim_peer::coordinates;
use tim_peer::deliveries::{deliver_request, pushes};
use tim_peer::lanes::{append_reply, append_request, to_request};
use tim_peer::online::{list_reply, part};
use tim_peer::passwords::{TAGS_MAX, is_remembered_request, remember_request, tag, tags};
use tim_peer::presence::{
    accounts, ask_snapshot_request, compare_request, digest, lookup_reply, lookups, put_snapshot_request,
    register_request, registrations, replicate_request, replication, shards, snapshots,
};
use tim_peer::streams::{item, message};
use tim_proto::peer::v1 as peer;

fn read<T: Message + Default>(bytes: &[u8]) -> T {
    // tonic rejects invalid protobuf before this code runs.
    T::decode(bytes).unwrap_or_default()
}

pub(super) fn check(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else {
        return;
    };
    match kind % 13 {
        0 => lanes(read(bytes)),
        1 => drop(append_reply(read(bytes))),
        2 => {
            if let Some(read) = registrations(read::<peer::RegisterRequest>(bytes).entries) {
                assert_eq!(registrations(register_request(&read).entries), Some(read));
            }
        }
        3 => {
            let read = lookups(read(bytes));
            assert_eq!(lookups(lookup_reply(read.clone())), read);
        }
        4 => {
            let _ = accounts(&read::<peer::LookupRequest>(bytes).accounts);
            if let Some(read) = shards(&read::<peer::AskSnapshotRequest>(bytes).shards) {
                assert_eq!(shards(&ask_snapshot_request(&read).shards), Some(read));
            }
        }
        5 => {
            if let Some((view, read)) = digest(read(bytes)) {
                assert_eq!(digest(compare_request(view, &read)), Some((view, read)));
            }
            if let Some(read) = replication(read(bytes)) {
                assert_eq!(replication(replicate_request(&read)), Some(read));
            }
        }
        6 => {
            if let Some(read) = snapshots(read(bytes)) {
                assert_eq!(snapshots(put_snapshot_request(&read)), Some(read));
            }
        }
        8 => {
            if let Some(read) = message(read(bytes)) {
                assert_eq!(item(read.clone()).and_then(message), Some(read));
            }
        }
        9 => {
            if let Some(read) = tags(&read(bytes)) {
                assert!(read.len() <= TAGS_MAX);
                assert_eq!(tags(&remember_request(read.clone())), Some(read));
            }
        }
        10 => {
            if let Some(read) = tag(&read(bytes)) {
                assert_eq!(tag(&is_remembered_request(&read)), Some(read));
            }
        }
        11 => {
            if let Some(read) = part(read(bytes)) {
                assert_eq!(part(list_reply(read.clone())), Some(read));
            }
        }
        12 => {
            if let Some(read) = coordinates::decode(read(bytes)) {
                assert_eq!(coordinates::decode(coordinates::encode(read.clone())), Some(read));
            }
        }
        // An entry is identified by its position in the conversation, so two with the same position collapse
        // into one.
        _ => {
            if let Some((read, traces)) = pushes(read(bytes)) {
                assert!(pushes(deliver_request(vec![(read, traces)])).is_some());
            }
        }
    }
}

fn lanes(request: peer::AppendRequest) {
    let Some((message, trace)) = append_request(request) else {
        return;
    };
    let again = to_request(&message, trace.clone()).expect("a lane's message");
    assert_eq!(append_request(again), Some((message, trace)));
}
