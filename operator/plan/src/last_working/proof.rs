//! Decides when the new value of a Secret has worked, and when pods need the copy of the previous one.

use jiff::SignedDuration;
use serde::{Deserialize, Serialize};

use super::mounts::Mount;
use crate::{
    cluster::{is_failing, is_healthy},
    federation,
    intent::hash,
    objects::SecretData,
    observed::{Dsn, ListenerCertificate, Node, Observed, ReportedInput},
    trust::decode_keys,
};

/// Part of the revision of a pod that mounts a copy, so that it is replaced once the Secret works again.
pub(super) const COPY_MARK: &str = "-copy-";
/// Time for the kubelet to deliver a value, which takes up to two minutes, and for the nodes to try it.
const PROBATION: SignedDuration = SignedDuration::from_mins(3);

/// A value that differs from its copy and has not worked yet.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Candidate {
    hash: String,
    /// Since when it has worked, in Unix seconds; `None` while it fails.
    since: Option<i64>,
    /// Why a node refused it. This outlives the node, whose successor mounts the copy and cannot know.
    refusal: Option<String>,
}

/// The state of one mount.
#[derive(Default)]
pub(super) struct Verdict {
    /// The last value that worked; empty if there is none.
    pub(super) copy: SecretData,
    pub(super) candidate: Option<Candidate>,
    /// Why pods must mount the copy, to follow the Secret's name.
    pub(super) fault: Option<String>,
}

/// Compares the present value of a mount with its copy.
pub(super) fn assess(
    observed: &Observed,
    mount: &Mount,
    value: Result<SecretData, String>,
    copy: SecretData,
    before: Option<&Candidate>,
) -> Verdict {
    let settled = |copy| Verdict {
        copy,
        ..Verdict::default()
    };
    if value.as_ref() == Ok(&copy) {
        return settled(copy);
    }
    let value = match value.and_then(|value| check(observed, mount, &value, &copy).map(|()| value)) {
        Ok(value) => value,
        Err(fault) => {
            return Verdict {
                fault: (!copy.is_empty()).then_some(fault),
                ..settled(copy)
            };
        }
    };
    let direct = || {
        observed
            .nodes
            .iter()
            .filter(|node| !node.revision.contains(COPY_MARK))
    };
    let reported = || direct().flat_map(|node| inputs(node, mount));
    let works = direct().any(is_healthy) && reported().next().is_none();
    if copy.is_empty() {
        return settled(if works { value } else { copy });
    }
    // Nodes encrypt with an appended key as soon as all of them have it.
    if mount.is_storage_key() && appends_keys(&value, &copy) {
        return settled(value);
    }
    let (hash, now) = (hash(&value), observed.now.as_second());
    // The nodes may have followed the previous value to another server, so the copy could lead a pod to an abandoned one.
    if mount.database.is_some()
        && before.is_some_and(|before| before.hash != hash && before.refusal.is_none())
    {
        return settled(value);
    }
    let before = before.filter(|before| before.hash == hash);
    let since = works.then(|| before.and_then(|before| before.since).unwrap_or(now));
    if since.is_some_and(|since| now.saturating_sub(since) >= PROBATION.as_secs()) {
        return settled(value);
    }
    let refused = reported().find(|input| input.previous_in_use);
    let refused = refused.map(|input| format!("{} {}", input.cause.0, input.cause.1));
    let copy_fails = observed.nodes.iter().any(|node| {
        node.revision.contains(COPY_MARK)
            && (is_healthy(node) || is_failing(observed, node))
            && inputs(node, mount).next().is_some()
    });
    let stands = refused.is_some() || !works && !copy_fails;
    let refusal = before
        .and_then(|before| before.refusal.clone())
        .filter(|_| stands)
        .or(refused);
    Verdict {
        fault: refusal
            .as_ref()
            .map(|cause| format!("is refused by the nodes: {cause}")),
        candidate: Some(Candidate { hash, since, refusal }),
        copy,
    }
}

fn inputs<'a>(node: &'a Node, mount: &'a Mount) -> impl Iterator<Item = &'a ReportedInput> {
    let all = node.report.iter().flat_map(|report| &report.inputs);
    all.filter(move |input| mount.provides(&input.setting))
}

/// Makes the checks that need no node.
fn check(observed: &Observed, mount: &Mount, value: &SecretData, copy: &SecretData) -> Result<(), String> {
    let is_valid = match (mount.volume.as_str(), &mount.database) {
        (_, Some(database)) => observed.databases.get(database).is_some_and(Dsn::is_supported),
        // The overlay has changed the volume.
        ("storage" | "cluster" | "tim-link" | "tim-federation", _) if value.len() != 1 => true,
        ("storage", _) => return check_storage_keys(file(value), file(copy)),
        ("cluster", _) => {
            toml::from_slice::<toml::Table>(file(value)).is_ok_and(|ring| ring.contains_key("key"))
        }
        ("tim-link", _) => decode_keys(file(value)).is_some(),
        ("tim-federation", _) => {
            let mut published = observed
                .cluster
                .status
                .iter()
                .flat_map(|status| &status.federation);
            federation::cluster_id(file(value)).is_some_and(|id| published.all(|status| status.id == id))
        }
        _ => {
            let listeners = observed.cluster.spec.certificate_secrets();
            listeners.filter(|(_, secret)| *secret == mount.secret).all(|(listener, _)| {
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

fn appends_keys(value: &SecretData, copy: &SecretData) -> bool {
    let rings = decode_keys(file(value)).zip(decode_keys(file(copy)));
    rings.is_some_and(|(ring, used)| ring.starts_with(&used))
}

/// Returns the content of a mount with one file.
fn file(data: &SecretData) -> &[u8] {
    data.values().next().map(Vec::as_slice).unwrap_or_default()
}
