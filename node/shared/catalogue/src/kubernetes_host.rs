//! Class K, from 200: the certificate and the address of `spec.host`.

use crate::cause::causes;

causes! {
    NO_ISSUER = "TIM-K200" {
        name: "no_certificate_issuer",
        reason: "NoIssuer",
        what: "The operator cannot request the certificate of spec.host.",
        why: "Its chart names no cert-manager issuer.",
        meaning: "No node starts or restarts until the certificate's Secret exists.",
        remedy: "set the issuer in the values of the operator's chart, or create the TLS Secret yourself",
        severity: Stays,
    }
    CERTIFICATE_NOT_ISSUED = "TIM-K201" {
        name: "certificate_not_issued",
        reason: "CertificateNotIssued",
        what: "cert-manager has not issued the certificate of spec.host.",
        why: "Its challenge is still running, the issuer does not exist or has refused, or cert-manager is not running.",
        meaning: "No node starts or restarts until the certificate's Secret exists.",
        remedy: "wait a few minutes; then run kubectl describe certificate,certificaterequest, and correct the issuer or spec.host",
        severity: Retried,
    }
    NO_ADDRESS = "TIM-K202" {
        name: "load_balancer_without_address",
        reason: "NoAddress",
        what: "The load balancer of spec.host has no address.",
        why: "It is still being created, the provider has refused it, or this Kubernetes cluster has no load balancers.",
        meaning: "Clients outside Kubernetes cannot connect. The nodes are not affected.",
        remedy: "wait a few minutes; then install a load balancer controller, or give the client listener a Service of type NodePort",
        severity: Retried,
    }
}
