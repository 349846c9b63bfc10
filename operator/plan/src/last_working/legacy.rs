//! The copies of whole volumes that release 0.5.0 made, under the keys `MOUNT_KEY`, and the pods that still
//! mount them.

use super::{
    Sources,
    inputs::{File, Inputs},
};
use crate::{objects::SecretData, observed::Node};

/// Returns whether the node's pod mounts a copy in the place of a Secret.
pub(super) fn mounts_copy(node: &Node) -> bool {
    node.revision.contains("-copy-")
}

/// Returns the keys under which 0.5.0 may have copied a file.
pub(super) fn keys(file: &File) -> impl Iterator<Item = String> {
    file.sources.iter().map(|(mount, key)| match file.database() {
        Some(database) => format!("{}.{database}_{key}", mount.volume),
        None => format!("{}_{key}", mount.id),
    })
}

/// Returns the keys that such pods mount. The kubelet stops updating a volume that lacks one, so they all
/// stay, but only those of outbound settings keep their value. The others follow their Secret, which revokes
/// access without a restart.
pub(super) fn mounted(inputs: &Inputs, sources: &Sources) -> SecretData {
    let outbound = inputs.files.iter().filter(|file| !file.is_inbound);
    let outbound: Vec<String> = outbound.flat_map(keys).collect();
    let value = |name: &String, copy: &Vec<u8>| {
        let (id, key) = name.split_once('_')?;
        if id.starts_with("databases.") || outbound.contains(name) {
            return Some(copy.clone());
        }
        let mount = inputs.mounts.iter().find(|mount| mount.id == id)?;
        let present = sources.mounted.get(&mount.secret).and_then(|data| data.get(key));
        Some(present.cloned().unwrap_or_default())
    };
    sources
        .current
        .iter()
        .filter_map(|(name, copy)| Some((name.clone(), value(name, copy)?)))
        .collect()
}
