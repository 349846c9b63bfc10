//! Decides when the new value of a file has worked, and when it is at fault.

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use super::inputs::File;
use crate::{
    cluster::is_healthy,
    federation,
    intent::hash,
    objects::dsn_state,
    observed::{ListenerCertificate, Observed, ReportedInput},
    trust::decode_keys,
};

/// The start of a fault that only nodes can find.
pub(super) const REFUSED: &str = "is refused by the nodes";
/// Time for the kubelet to deliver a value, which takes up to two minutes, and for the nodes to try it.
const PROBATION: SignedDuration = SignedDuration::from_mins(3);

/// A value that differs from its copy and has not worked yet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Candidate {
    hash: String,
    /// Since when it has worked, in Unix seconds; `None` while it fails.
    since: Option<i64>,
    /// Why a node refuses it. This is kept while no node serves, so that the last one can restart.
    refusal: Option<String>,
}

/// The state of one file.
#[derive(Default)]
pub(super) struct Verdict {
    /// The last value that worked.
    pub(super) copy: Option<Vec<u8>>,
    pub(super) candidate: Option<Candidate>,
    /// Why the present value is unusable, to follow the Secret's name.
    pub(super) fault: Option<String>,
}

/// Compares the present value of a file with its copy. This is the only place that makes a copy.
pub(super) fn assess(
    observed: &Observed,
    file: &File,
    value: Result<&[u8], String>,
    copy: Option<&[u8]>,
    before: Option<&Candidate>,
) -> Verdict {
    let may_copy = !file.is_inbound && observed.cluster.spec.rollout.copy_secrets != Some(false);
    let verdict = |copy: Option<&[u8]>, fault| Verdict {
        copy: copy.filter(|_| may_copy).map(<[u8]>::to_vec),
        candidate: None,
        fault,
    };
    let hash = hash(&value.as_ref().ok());
    // The nodes may have followed the previous value to another server, so the copy could lead a pod to an
    // abandoned one.
    let is_abandoned =
        file.is_dsn() && before.is_some_and(|before| before.hash != hash && before.refusal.is_none());
    if copy.is_some() && value.as_ref().ok() == copy.as_ref() {
        return verdict(copy, None);
    }
    let copy = copy.filter(|_| may_copy && !is_abandoned);
    let refused = reported(observed, file).find(|input| input.previous_in_use && !file.is_inbound);
    let refused = refused.map(|input| format!("{REFUSED}: {} {}", input.cause.0, input.cause.1));
    let value = match value {
        Ok(value) => value,
        // A new DSN need not refer to the files of the previous one.
        Err(_) if file.database().is_some() && !file.is_dsn() => return verdict(copy, None),
        Err(missing) => return verdict(copy, (copy.is_some() || refused.is_some()).then_some(missing)),
    };
    if let Err(fault) = check(observed, file, value, copy) {
        return verdict(copy, Some(fault));
    }
    let any_serves = observed.nodes.iter().any(is_healthy);
    let works = any_serves && reported(observed, file).next().is_none();
    let Some(copy) = copy else {
        return verdict(works.then_some(value), refused.filter(|_| !may_copy));
    };
    let now = observed.now.as_second();
    let before = before.filter(|before| before.hash == hash);
    let since = works.then(|| before.and_then(|before| before.since).unwrap_or(now));
    // Nodes encrypt with an appended key as soon as all of them have it.
    if file.is_storage_key() && appends_keys(value, copy)
        || since.is_some_and(|since| now.saturating_sub(since) >= PROBATION.as_secs())
    {
        return verdict(Some(value), None);
    }
    // An administrator may stop a cluster to move it to the server that it has refused.
    let stands = refused.is_some() || !any_serves && !super::is_stopped(observed);
    let refusal = before
        .and_then(|before| before.refusal.clone())
        .filter(|_| stands)
        .or(refused);
    Verdict {
        fault: refusal.clone(),
        candidate: Some(Candidate { hash, since, refusal }),
        copy: Some(copy.to_vec()),
    }
}

fn reported<'a>(observed: &'a Observed, file: &'a File) -> impl Iterator<Item = &'a ReportedInput> {
    let reports = observed.nodes.iter().flat_map(|node| &node.report);
    reports
        .flat_map(|report| &report.inputs)
        .filter(|input| file.is_part_of(&input.setting))
}

/// Makes the checks that need no node.
fn check(observed: &Observed, file: &File, value: &[u8], copy: Option<&[u8]>) -> Result<(), String> {
    let is_valid = match file.settings.first().map_or("", String::as_str) {
        _ if file.database().is_some() => !file.is_dsn() || dsn_state(Some(&value.to_vec())).is_supported(),
        "trust.storage_key_file" => return check_storage_keys(value, copy.unwrap_or_default()),
        "trust.keyring_file" => {
            toml::from_slice::<toml::Table>(value).is_ok_and(|ring| ring.contains_key("key"))
        }
        "data_center.link_key_file" => decode_keys(value).is_some(),
        "federation.key_file" => {
            let mut published = observed
                .cluster
                .status
                .iter()
                .flat_map(|status| &status.federation);
            federation::cluster_id(value).is_some_and(|id| published.all(|status| status.id == id))
        }
        _ => {
            let listeners = observed.cluster.spec.certificate_secrets();
            let is_own = |secret: &str| {
                file.is_part_of("listeners") && file.sources.iter().any(|(mount, _)| mount.secret == secret)
            };
            listeners.filter(|(_, secret)| is_own(secret)).all(|(listener, _)| {
                matches!(
                    observed.listener_certificates.get(&listener),
                    Some(ListenerCertificate::Found(found)) if (found.not_before..found.not_after).contains(&observed.now)
                )
            })
        }
    };
    if is_valid {
        Ok(())
    } else {
        Err("has an invalid value".to_owned())
    }
}

/// The keys between the first and the newest may be retired, and then overwritten.
fn check_storage_keys(ring: &[u8], used: &[u8]) -> Result<(), String> {
    let ring = decode_keys(ring).ok_or("has a line that is not 32 bytes in base64")?;
    match decode_keys(used) {
        Some(used) if ring.first() != used.first() || ring.get(used.len() - 1) != used.last() => {
            Err("lacks a key that the cluster has used".to_owned())
        }
        _ => Ok(()),
    }
}

fn appends_keys(value: &[u8], copy: &[u8]) -> bool {
    let rings = decode_keys(value).zip(decode_keys(copy));
    rings.is_some_and(|(ring, used)| ring.starts_with(&used))
}
