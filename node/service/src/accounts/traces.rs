//! Removes what an adopted account's creator has set, so that it does not affect the backend's user.

mod conversations;

use crate::accounts::device_lists::{log_out_removed, remove_derived};
use crate::accounts::devices::Notice;
use crate::accounts::profiles::Profiles;
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::principal::Principal;
use bytes::Bytes;
pub(super) use conversations::clear_history;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::account_keys::KeysUpdate;
use tim_core::border::account::profile::{self, Attested};
use tim_core::conversation::{Operation, Relation, Side};
use tim_core::device::DeviceList;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::{Runtime, clock};
use tim_store::PutKeys;
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

/// Removes an account's devices, keys, blocks, mutes and profile. Its friends and rooms go only if it
/// `is_registered`, because the backend may have added those of an older account. Safe to repeat.
#[crate::boxed]
pub(super) async fn remove(profiles: &Profiles, id: &AccountId, is_registered: bool) -> Result<(), Error> {
    let runtime = &profiles.runtime;
    remove_devices(runtime, id).await?;
    remove_keys(runtime, id).await?;
    conversations::reset(runtime, id, is_registered).await?;
    let known = runtime.databases.acquaintances(id).await?;
    let peers = Vec::from_iter(known.into_iter().map(|known| known.account));
    let relations = runtime.databases.relations_with(id, &peers).await?;
    for (peer, relations) in peers.into_iter().zip(relations) {
        let own = relations.get(Side::of(id, &peer));
        if own == Relation::Blocked || (is_registered && own == Relation::Added) {
            end_relation(runtime, id, peer).await?;
        }
    }
    clear_profile(profiles, id).await
}

/// An empty record stands for no keys, and replaces them in other data centres too. A background job starts
/// the new key epochs.
#[crate::boxed]
async fn remove_keys(runtime: &Runtime, id: &AccountId) -> Result<(), Error> {
    let Some(keys) = runtime.databases.account_keys(id).await? else {
        return Ok(());
    };
    let removal = KeysUpdate {
        token: Some(keys.version.token()),
        record: Bytes::new(),
        vault: Bytes::new(),
        rekey: true,
        merged: Vec::new(),
    };
    match runtime.databases.put_account_keys(id, &removal).await? {
        PutKeys::Stored { .. } | PutKeys::NoAccount => Ok(()),
        PutKeys::StaleToken => Err(Error::overloaded(
            "the adopted account's keys have just changed; repeat the request",
        )),
    }
}

#[crate::boxed]
async fn remove_devices(runtime: &Runtime, id: &AccountId) -> Result<(), Report> {
    let now_ms = clock::wall_ms();
    let remove_all = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
        let before = list.clone();
        let mut classes = Vec::new();
        for (_, device) in before.devices() {
            classes.extend(list.remove(&device.identity.id, now_ms));
        }
        classes
    };
    let released = runtime.databases.change_devices(id, &remove_all).await?;
    log_out_removed(runtime, id, &released.unwrap_or_default(), Notice::LoggedOut).await;
    remove_derived(runtime, id).await
}

/// Removing a friend also lifts a block, and withdraws a request.
#[crate::boxed]
async fn end_relation(runtime: &Runtime, id: &AccountId, peer: AccountId) -> Result<(), Report> {
    let from = Principal::administered(id.clone(), None);
    let body = Body::notice(String::new(), None);
    let Draft { mut submission, .. } = Draft::direct(&from, peer, Operation::RemoveFriend, body);
    // Only a friend gets a notice.
    submission.vouched = true;
    conversations::submit(runtime, submission).await
}

/// A stored field cannot be removed, so each one that is set becomes empty.
#[crate::boxed]
async fn clear_profile(profiles: &Profiles, id: &AccountId) -> Result<(), Error> {
    let Some(account) = profiles.runtime.databases.find_account(id).await? else {
        return Ok(());
    };
    let stored = Bytes::copy_from_slice(&account.profile);
    let old = TimUserBean::decode_payload(&stored, Encoding::Thrift).unwrap_or_default();
    // A locked name is a provider's.
    let has_own_name = Attested::of(&stored).locked_name.is_none();
    let empty = TimUserBean {
        name: emptied(has_own_name && old.name.is_some()),
        nick_name: emptied(has_own_name && old.nick_name.is_some()),
        birthday: emptied(old.birthday.is_some()),
        gender: emptied(old.gender.is_some()),
        cover: emptied(old.cover.is_some()),
        area: emptied(old.area.is_some()),
        create_time: None,
        photo_tid_album: emptied(old.photo_tid_album.is_some()),
        extend: emptied(old.extend.is_some()),
        extra: emptied(old.extra.is_some()),
    };
    if empty != TimUserBean::default() {
        let given = empty.encode_payload(Encoding::Thrift);
        profiles.update(id, &given).await?;
    }
    if profile::is_unlisted(&stored) {
        let listed = profile::listing(false);
        profiles.update(id, &listed).await?;
    }
    Ok(())
}

fn emptied<T: Default>(is_set: bool) -> Option<T> {
    is_set.then(T::default)
}
