//! The federation key, `status.federation` and the conditions `FederationConnected` and `PartnersReady`.

use tim_catalogue::{
    Cause, Report,
    kubernetes::{FEDERATION_KEY_UNUSABLE, FEDERATION_NOT_CONNECTED},
    node::{BORDER_UNREACHABLE, DIRECTORY_WITHOUT_PEERS, PARTNER_NOT_READY, RELAY_UNAVAILABLE},
};
use tim_config::BootstrapPeer;
use tim_crds::cluster::FederationStatus;

use crate::{
    action::SecretKind, backup::unfinished_restore, condition::ConditionUpdate, names, observed::Observed,
    trust::FEDERATION_KEY_FILE,
};

const CONNECTED: &str = "FederationConnected";
const PARTNERS_READY: &str = "PartnersReady";

/// Returns the ID that the status has already published.
fn published_id(observed: &Observed) -> Option<&String> {
    Some(&observed.cluster.status.as_ref()?.federation.as_ref()?.id)
}

/// Returns whether a key may be generated. Users' host records name the ID, so a lost key is never replaced.
pub(super) fn may_create_key(observed: &Observed) -> bool {
    observed.cluster.spec.federation.is_some()
        && published_id(observed).is_none()
        && unfinished_restore(&observed.cluster).is_none()
}

/// Reports a key that is lost, malformed or not the one of the published ID.
pub(super) fn key_problem(observed: &Observed) -> Option<Report> {
    observed.cluster.spec.federation.as_ref()?;
    let secrets = &observed.secrets;
    let is_present = secrets.present.contains(&SecretKind::Federation);
    let reason = match (&secrets.federation_id, published_id(observed)) {
        (None, _) if is_present => format!("needs {FEDERATION_KEY_FILE} with 32 bytes in base64"),
        (None, Some(_)) => "is missing; restore it from a backup".to_owned(),
        (Some(id), Some(published)) if id != published => {
            format!("is not the key of {published}; restore it from a backup")
        }
        _ => return super::backup::missing_key(observed, SecretKind::Federation),
    };
    let cluster = observed.cluster.metadata.name.as_deref().unwrap_or_default();
    let name = names::secret(cluster, SecretKind::Federation);
    Some(Report::new(
        &FEDERATION_KEY_UNUSABLE,
        format!("Secret {name} {reason}"),
    ))
}

pub(super) fn status(observed: &Observed) -> Option<FederationStatus> {
    observed.cluster.spec.federation.as_ref()?;
    // A restore has yet to check the key, and a published ID could not be corrected.
    let checked = observed
        .secrets
        .federation_id
        .as_ref()
        .filter(|_| unfinished_restore(&observed.cluster).is_none());
    let id = published_id(observed).or(checked)?;
    let peer = observed
        .federation
        .directory
        .clone()
        .map(|address| BootstrapPeer {
            address,
            cluster: id.clone(),
        });
    Some(FederationStatus {
        id: id.clone(),
        bootstrap_address: peer.map(|peer| peer.to_string()),
    })
}

/// Returns the condition, or `None` for a cluster without `spec.federation`.
pub(super) fn connected(observed: &Observed) -> Option<ConditionUpdate> {
    let spec = observed.cluster.spec.federation.as_ref()?;
    if let Some(report) = reported(observed, &BORDER_UNREACHABLE) {
        return Some(ConditionUpdate::because(CONNECTED, "False", &report));
    }
    let resolved = &observed.federation;
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let mut causes = reports.clone().flat_map(|report| &report.causes);
    let reported = causes.find(|(code, _)| code == DIRECTORY_WITHOUT_PEERS.code);
    let peers = reports.filter_map(|report| report.directory_peers).max();
    let reason = match (peers, resolved.unresolved.first()) {
        _ if resolved.directory.is_none() => "the directory's load balancer has no address yet",
        (Some(1..), _) => {
            return Some(ConditionUpdate::yes(
                CONNECTED,
                "Connected",
                "the directory has peers",
            ));
        }
        (_, Some(unresolved)) => unresolved.as_str(),
        (None, None) => {
            let message = "the node that serves the directory has not reported";
            return Some(ConditionUpdate::unknown(CONNECTED, "NotReported", message));
        }
        (Some(0), None) if spec.bootstrap.is_empty() => {
            "bootstrap is empty, and no other cluster has connected"
        }
        (Some(0), None) => reported.map_or("no bootstrap peer has responded yet", |(_, detail)| {
            detail.as_str()
        }),
    };
    let report = Report::new(&FEDERATION_NOT_CONNECTED, reason);
    Some(ConditionUpdate::because(CONNECTED, "False", &report))
}

/// The nodes' causes that depend on other clusters. They show in this module's conditions, and neither make
/// the cluster unready nor stop a rollout.
pub(super) const EXTERNAL_CAUSES: [&str; 4] = [
    DIRECTORY_WITHOUT_PEERS.code,
    PARTNER_NOT_READY.code,
    BORDER_UNREACHABLE.code,
    RELAY_UNAVAILABLE.code,
];

/// Returns the condition, or `None` for a cluster without partners.
pub(super) fn partners_ready(observed: &Observed) -> Option<ConditionUpdate> {
    observed.cluster.spec.federation.as_ref()?.partners.first()?;
    let unresolved = observed.federation.unresolved_partners.first();
    let problem = unresolved
        .map(|reason| Report::new(&PARTNER_NOT_READY, reason.as_str()))
        .or_else(|| reported(observed, &PARTNER_NOT_READY))
        .or_else(|| reported(observed, &RELAY_UNAVAILABLE));
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    Some(
        match (problem, reports.filter_map(|report| report.active_partners).min()) {
            (Some(report), _) => ConditionUpdate::because(PARTNERS_READY, "False", &report),
            (None, Some(active)) if active >= observed.federation.partners => {
                ConditionUpdate::yes(PARTNERS_READY, "Ready", "every partner has accepted this cluster")
            }
            (None, _) => {
                ConditionUpdate::unknown(PARTNERS_READY, "NotReported", "a partner has not responded yet")
            }
        },
    )
}

/// Returns a cause if a node reports it.
fn reported(observed: &Observed, cause: &'static Cause) -> Option<Report> {
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let mut causes = reports.flat_map(|report| &report.causes);
    let (_, details) = causes.find(|(code, _)| code == cause.code)?;
    Some(Report::new(cause, details.as_str()))
}
