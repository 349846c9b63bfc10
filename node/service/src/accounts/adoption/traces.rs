//! Removes what an adopted account's creator has set, so that it does not affect the backend's user.

use crate::accounts::Accounts;
use crate::accounts::device_lists::{log_out_removed, remove_derived};
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::principal::Principal;
use bytes::Bytes;
use std::collections::BTreeSet;
use tim_catalogue::{Report, node};
use tim_core::border::account::profile::{self, Attested};
use tim_core::conversation::{Operation, Refusal, Relation, Side};
use tim_core::device::DeviceList;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::submit::Outcome;
use tim_node_runtime::{Runtime, clock};
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

/// Removes an account's devices, blocks and profile. Its friends go only if it `is_registered`, because the
/// backend may have added those of an older account. Safe to repeat.
#[crate::boxed]
pub(super) async fn remove(accounts: &Accounts, id: &AccountId, is_registered: bool) -> Result<(), Error> {
    let runtime = &accounts.runtime;
    remove_devices(runtime, id).await?;
    let known = runtime.databases.acquaintances(id).await?;
    let peers = Vec::from_iter(known.into_iter().map(|known| known.account));
    let relations = runtime.databases.relations_with(id, &peers).await?;
    for (peer, relations) in peers.into_iter().zip(relations) {
        let own = relations.get(Side::of(id, &peer));
        if own == Relation::Blocked || (is_registered && own == Relation::Added) {
            end_relation(runtime, id, peer).await?;
        }
    }
    clear_profile(accounts, id).await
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
    log_out_removed(runtime, id, &released.unwrap_or_default()).await;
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
    match runtime.engine.tell(submission).await {
        Some(Outcome::Refused(Refusal::DiskFull) | Outcome::Busy) | None => Err(Report::new(
            &node::OVERLOADED,
            "a block or a friend of the adopted account could not be removed",
        )),
        // A refusal means that the relation has ended in another way.
        Some(Outcome::Stored { .. } | Outcome::Refused(_)) => Ok(()),
    }
}

/// A stored field cannot be removed, so each one that is set becomes empty.
#[crate::boxed]
async fn clear_profile(accounts: &Accounts, id: &AccountId) -> Result<(), Error> {
    let Some(account) = accounts.runtime.databases.find_account(id).await? else {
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
        accounts.profiles.update(id, &given).await?;
    }
    if profile::is_unlisted(&stored) {
        let listed = profile::listing(false);
        accounts.profiles.update(id, &listed).await?;
    }
    Ok(())
}

fn emptied<T: Default>(is_set: bool) -> Option<T> {
    is_set.then(T::default)
}
