//! Client and admin traffic from outside Kubernetes needs TLS, at the nodes or at a proxy that the spec
//! names.
//!
//! This is no rule of the CRD, which would reject every edit of a TimCluster from before the rule.

use std::collections::BTreeSet;

use tim_catalogue::{Report, configuration, kubernetes_exposure};
use tim_config::TrustedProxy;
use tim_crds::{
    TimCluster,
    cluster::{ListenerName, ServiceType},
};

use crate::{action::ObjectId, names};

const HEADER_UNSTATED: &str = "clients could forge their address through a TCP load balancer; set \
    listeners.forwarded_header in spec.config.inline to none, or to the header that an HTTP proxy sets, \
    such as x-forwarded-for";

/// An object through which others can reach the nodes.
pub(crate) struct Entry {
    pub(crate) id: ObjectId,
    /// The path of its field `tlsProxy`.
    field: String,
    proxies: Vec<String>,
    /// What the spec lacks, and how to add it. `None` if the entry is internal or has a certificate.
    unencrypted: Option<(String, &'static str)>,
}

impl Entry {
    fn invalid_proxy(&self) -> Option<String> {
        let mut proxies = self.proxies.iter().cloned();
        proxies.find_map(|proxy| TrustedProxy::try_from(proxy).err())
    }

    /// Returns why the object must not be written.
    pub(crate) fn refusal(&self) -> Option<Report> {
        let (lack, edit) = self.unencrypted.as_ref()?;
        let field = &self.field;
        (self.proxies.is_empty() || self.invalid_proxy().is_some()).then(|| {
            let observed =
                format!("{lack}; {edit}list the addresses of the proxy that terminates TLS in {field}");
            Report::new(&kubernetes_exposure::EXPOSED_WITHOUT_TLS, observed)
        })
    }
}

pub(crate) fn entries(cluster: &TimCluster) -> Vec<Entry> {
    let name = cluster.metadata.name.as_deref().unwrap_or_default();
    let spec = &cluster.spec;
    let services = [
        (ListenerName::Client, names::client_service(name)),
        (ListenerName::Admin, names::admin_service(name)),
    ];
    let services = services.into_iter().map(|(listener, service)| {
        let place = format!("spec.listeners[name={}]", listener.as_str());
        let listener = spec.listener(listener);
        let type_ = listener.service.type_;
        let lack = format!("{place} has a {} Service without TLS", type_.as_str());
        Entry {
            id: ObjectId::new("Service", service),
            field: format!("{place}.service.tlsProxy"),
            unencrypted: (type_ != ServiceType::ClusterIP && !listener.tls)
                .then_some((lack, "set tls: true, or ")),
            proxies: listener.service.tls_proxy,
        }
    });
    let ingress = spec.ingress.iter().map(|ingress| {
        let lack = "spec.ingress has no certificate".to_owned();
        Entry {
            id: ObjectId::new("Ingress", names::route(name)),
            field: "spec.ingress.tlsProxy".to_owned(),
            proxies: ingress.tls_proxy.clone(),
            unencrypted: ingress
                .tls_secret_name
                .is_none()
                .then_some((lack, "set tlsSecretName, or ")),
        }
    });
    let route = spec.http_route.iter().map(|route| Entry {
        id: ObjectId::new("HTTPRoute", names::route(name)),
        field: "spec.httpRoute.tlsProxy".to_owned(),
        proxies: route.tls_proxy.clone(),
        unencrypted: Some((
            "the operator cannot see the certificate of a Gateway".to_owned(),
            "",
        )),
    });
    services.chain(ingress).chain(route).collect()
}

/// Returns whether an object must stay as it is, or absent.
pub(crate) fn holds_back(cluster: &TimCluster, id: &ObjectId) -> bool {
    let mut entries = entries(cluster).into_iter();
    entries.any(|entry| entry.id == *id && entry.refusal().is_some())
}

/// Returns the addresses of all `tlsProxy` fields.
pub(crate) fn proxies(cluster: &TimCluster) -> BTreeSet<String> {
    entries(cluster)
        .into_iter()
        .flat_map(|entry| entry.proxies)
        .collect()
}

/// Checks that nodes accept all [`proxies`], and that clients cannot forge their address through one.
/// `states_header` is whether the spec sets `listeners.forwarded_header`.
pub(crate) fn check_proxies(cluster: &TimCluster, states_header: bool) -> Result<(), Report> {
    let mut entries = entries(cluster).into_iter();
    let invalid = entries.find_map(|entry| {
        // An Ingress and a Gateway always speak HTTP.
        let may_be_tcp = entry.id.kind == "Service" && !entry.proxies.is_empty();
        let unstated = (may_be_tcp && !states_header).then(|| HEADER_UNSTATED.to_owned());
        Some(format!(
            "{}: {}",
            entry.field,
            entry.invalid_proxy().or(unstated)?
        ))
    });
    invalid.map_or(Ok(()), |observed| {
        Err(Report::new(&configuration::INVALID_VALUE, observed))
    })
}
