//! The Secret that local data centres share, and the key files that their nodes read.

use crate::directory::LocalDirectory;
use crate::file::{FileError, Readers, read_optional, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use tim_catalogue::{Report, kubernetes};
use tim_crds::TimCluster;
use tim_plan::data_centers::{SharedKeys, check_secret, is_first};

/// Returns the stored Secret of `spec.dataCenter`.
///
/// # Errors
/// See [`ObjectError`].
pub fn stored_secret(
    directory: &LocalDirectory,
    cluster: &TimCluster,
) -> Result<Option<Secret>, ObjectError> {
    match &cluster.spec.data_center {
        Some(data_center) => ObjectStore::new(directory.objects()).get(&data_center.secret_ref.name),
        None => Ok(None),
    }
}

/// Generates the Secret of `spec.dataCenter` unless it exists. It takes over the storage key of the
/// lowest-numbered member that already has one.
///
/// # Errors
/// See [`ObjectError`].
pub fn supply_secret(directory: &LocalDirectory, cluster: &TimCluster) -> Result<(), ObjectError> {
    let Some(data_center) = &cluster.spec.data_center else {
        return Ok(());
    };
    if stored_secret(directory, cluster)?.is_some() {
        return Ok(());
    }
    let mut members: Vec<_> = data_center.members.iter().collect();
    members.sort_by_key(|member| member.number);
    let existing = members.into_iter().find_map(|member| {
        let is_own = member.name == data_center.name;
        let name = if is_own {
            cluster.name_any()
        } else {
            member.name.clone()
        };
        read_optional(&directory.cluster(&name).storage_key()).transpose()
    });
    let keys = SharedKeys::generate(existing.transpose()?.as_deref()).map_err(|error| FileError {
        path: directory.objects(),
        source: std::io::Error::other(error),
    })?;
    let secret = keys.secret(&data_center.secret_ref.name);
    // Another supervisor may have created it meanwhile; keep that one.
    ObjectStore::new(directory.objects()).apply(&secret, |present, wanted| wanted.clone_from(present))?;
    Ok(())
}

/// Validates `secret` against the cluster's storage key file.
pub(crate) fn check(
    directory: &LocalDirectory,
    cluster: &TimCluster,
    secret: Option<&Secret>,
) -> Result<Result<Option<SharedKeys>, Report>, ObjectError> {
    let name = cluster.name_any();
    let own = read_optional(&directory.cluster(&name).storage_key())?;
    Ok(check_secret(cluster, secret, own.as_deref()).map_err(|report| {
        if report.cause() != &kubernetes::STORAGE_KEY_DIFFERS {
            return report;
        }
        if is_first(cluster) {
            return report.with_remedy("put that output in the manifests");
        }
        report.with_remedy(format!(
            "correct the Secret in the manifests, or delete the data of {name} with tim up --cluster {name} --fresh"
        ))
    }))
}

/// Copies the link key to the file that nodes read. Returns why the Secret cannot be used.
pub(crate) fn write_link_key(
    directory: &LocalDirectory,
    cluster: &TimCluster,
) -> Result<Option<Report>, ObjectError> {
    if cluster.spec.data_center.is_none() {
        return Ok(None);
    }
    let checked = check(directory, cluster, stored_secret(directory, cluster)?.as_ref())?;
    if let Ok(Some(keys)) = &checked {
        let file = directory.cluster(&cluster.name_any()).link_key();
        write_if_changed(&file, keys.link.as_bytes(), Readers::Owner)?;
    }
    Ok(checked.err())
}

/// Gives a new cluster the shared storage key. An existing file is never replaced: it may hold later keys.
pub(crate) fn write_storage_key(directory: &LocalDirectory, cluster: &TimCluster) -> Result<(), ObjectError> {
    if let Ok(Some(keys)) = check(directory, cluster, stored_secret(directory, cluster)?.as_ref())? {
        let file = directory.cluster(&cluster.name_any()).storage_key();
        if !file.exists() {
            write_if_changed(&file, keys.storage.as_bytes(), Readers::Owner)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::documents::Source;
    use crate::trust::TrustFiles;
    use tim_plan::SecretKind;

    #[test]
    fn existing_storage_key_is_shared_and_never_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path());
        let source = Source {
            files: vec![concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/datacenters.yaml").into()],
            cluster: None,
            replicas: None,
        };
        let [east, west, north] = source.load_all().unwrap().try_into().unwrap();
        let storage_key = |name| std::fs::read(directory.cluster(name).storage_key()).unwrap();
        let [first, stray] = ["east", "north"].map(|name| {
            let files = TrustFiles::new(directory.cluster(name), name.into());
            files.create(SecretKind::Storage, jiff::Timestamp::now()).unwrap();
            storage_key(name)
        });
        let problems = [&west, &east, &north].map(|loaded| {
            supply_secret(&directory, &loaded.cluster).unwrap();
            write_storage_key(&directory, &loaded.cluster).unwrap();
            write_link_key(&directory, &loaded.cluster)
                .unwrap()
                .map(|report| report.cause().code)
        });
        assert_eq!(problems, [None, None, Some("TIM-K115")]);
        assert_eq!(
            ["east", "west", "north"].map(storage_key),
            [first.clone(), first, stray]
        );
        let link_key = |name| std::fs::read(directory.cluster(name).link_key()).ok();
        assert_eq!(link_key("east").unwrap(), link_key("west").unwrap());
        assert_eq!(link_key("north"), None);

        east.check_keys(&directory).unwrap();
        let refused = north.check_keys(&directory).unwrap_err().to_string();
        assert!(refused.contains("tim up --cluster north --fresh"), "{refused}");
    }
}
