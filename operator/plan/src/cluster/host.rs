//! Reports whether `spec.host` has its certificate and its address.

use tim_catalogue::{Report, kubernetes_host};
use tim_crds::cluster::{ListenerName, ServiceType};

use super::problems::{Area, Problem};
use crate::{
    action::ObjectId,
    condition::ConditionUpdate,
    names,
    observed::{ListenerCertificate, Observed},
    short_forms::certificate_host,
};

const HOST_READY: &str = "HostReady";

/// Explains why the Secret of the host's certificate does not exist.
pub(super) fn missing_certificate(observed: &Observed, listener: ListenerName) -> Option<Report> {
    let host = certificate_host(&observed.cluster)?;
    let found = observed.listener_certificates.get(&listener);
    let is_missing = matches!(found, None | Some(ListenerCertificate::SecretMissing));
    if listener != ListenerName::Client || !is_missing {
        return None;
    }
    let name = names::host_certificate(observed.cluster.metadata.name.as_deref()?);
    let id = ObjectId::new("Certificate", &name);
    if !observed.desired.contains_key(&id) {
        let observation = format!(
            "spec.host: the operator's chart has no issuer; set one, or create the TLS Secret {name} for {host}"
        );
        return Some(Report::new(&kubernetes_host::NO_ISSUER, observation));
    }
    let reason = match &observed.kubernetes.host.certificate_message {
        Some(message) => message.as_str(),
        None if observed.present.contains_key(&id) => "cert-manager has not processed it",
        None => "it does not exist yet; check that cert-manager is installed",
    };
    let observation = format!("spec.host: Certificate {name} for {host} is not issued: {reason}");
    Some(Report::new(&kubernetes_host::CERTIFICATE_NOT_ISSUED, observation))
}

/// A missing address leaves `Ready` alone, because the nodes serve without it.
pub(super) fn condition(observed: &Observed, problems: &[Problem]) -> Option<ConditionUpdate> {
    let host = observed.cluster.spec.host.as_deref()?;
    if let Some(problem) = problems.iter().find(|problem| problem.area == Area::Certificates) {
        return Some(ConditionUpdate::because(HOST_READY, "False", &problem.report));
    }
    let service = observed.cluster.spec.listener(ListenerName::Client).service;
    if service.type_ == ServiceType::NodePort {
        let message = format!("point {host} at the Kubernetes nodes that run the pods");
        return Some(ConditionUpdate::yes(HOST_READY, "NodePort", message));
    }
    let reported = &observed.kubernetes.host;
    if let Some(address) = &reported.address {
        let message = format!("point {host} at {address}");
        return Some(ConditionUpdate::yes(HOST_READY, "AddressAssigned", message));
    }
    let name = names::client_service(observed.cluster.metadata.name.as_deref()?);
    let warning = reported.address_warning.as_deref();
    let reason = warning.unwrap_or("no load balancer controller has assigned one");
    let observation = format!("spec.host: Service {name} has no address: {reason}");
    let report = Report::new(&kubernetes_host::NO_ADDRESS, observation);
    Some(ConditionUpdate::because(HOST_READY, "False", &report))
}
