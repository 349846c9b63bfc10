//! Reads what the short forms of a spec expand with, and the state of their objects.

use super::{references, snapshot::Snapshot};
use crate::context::Context;
use crate::failure::Failure;
use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use tim_crds::TimCluster;
use tim_plan::action::ObjectId;
use tim_plan::adoption::with_finished_restore;
use tim_plan::observed::Host;
use tim_plan::{names, short_forms};

/// Reads the ID that an earlier TimCluster of this name has used in `spec.objectStorage`.
pub(super) async fn recorded_id(context: &Context, cluster: &TimCluster) -> Result<Option<String>, Failure> {
    if cluster.spec.object_storage.is_none() {
        return Ok(None);
    }
    let name = names::object_storage_secret(&cluster.name_any());
    let secret = references::secret(context, cluster, &name).await?;
    Ok(secret.and_then(|secret| references::text(&secret, short_forms::ID_KEY)))
}

/// Returns the expanded cluster. The order matters: a finished restore decides whether the recorded ID
/// applies, and the expansion contains the ID.
pub(super) fn expanded(
    context: &Context,
    cluster: &TimCluster,
    set: Option<&StatefulSet>,
    recorded_id: Option<&str>,
) -> TimCluster {
    let cluster = with_finished_restore(cluster, set.map(|set| &set.metadata));
    let cluster = short_forms::with_recorded_id(&cluster, recorded_id);
    short_forms::expand(&cluster, &context.platform)
}

pub(super) fn host(cluster: &TimCluster, snapshot: &Snapshot) -> Host {
    if cluster.spec.host.is_none() {
        return Host::default();
    }
    let name = cluster.name_any();
    let certificate = ObjectId::new("Certificate", names::host_certificate(&name));
    let service = service_without_address(cluster, snapshot);
    let warning = service.and_then(|uid| snapshot.warnings.get(&uid));
    Host {
        certificate_message: snapshot.objects.get(&certificate).and_then(unready_message),
        address: snapshot.load_balancers().remove(&names::client_service(&name)),
        address_warning: warning.map(|warning| warning.message.clone()),
    }
}

/// Returns the UID of the host's Service while it waits for a load balancer.
pub(super) fn service_without_address(cluster: &TimCluster, snapshot: &Snapshot) -> Option<String> {
    cluster.spec.host.as_ref()?;
    let name = names::client_service(&cluster.name_any());
    let service = snapshot.objects.get(&ObjectId::new("Service", &name))?;
    if service.data["spec"]["type"] != "LoadBalancer" || snapshot.load_balancers().contains_key(&name) {
        return None;
    }
    service.uid()
}

/// After a failed request, `Issuing` is false and has the cause. `Ready` only says that the Secret is
/// missing.
fn unready_message(certificate: &DynamicObject) -> Option<String> {
    let conditions = certificate.data["status"]["conditions"].as_array()?;
    let message = ["Issuing", "Ready"].into_iter().find_map(|type_| {
        let condition = conditions
            .iter()
            .find(|condition| condition["type"] == type_ && condition["status"] == "False")?;
        condition["message"].as_str()
    })?;
    // cert-manager's message does not reveal a mistyped issuer.
    Some(match certificate.data["spec"]["issuerRef"]["name"].as_str() {
        Some(issuer) => format!("{message} (issuer {issuer})"),
        None => message.to_owned(),
    })
}
