//! Class K, from 172: Services and routes.

use crate::cause::causes;

causes! {
    EXPOSED_WITHOUT_TLS = "TIM-K172" {
        name: "exposed_without_tls",
        reason: "ExposedWithoutTls",
        what: "The spec opens the client or admin port to other networks without TLS.",
        why: "A NodePort, LoadBalancer, Ingress or HTTPRoute has no certificate, and the spec names no proxy that terminates TLS. Passwords, tokens and messages would travel unencrypted.",
        meaning: "The operator does not create or change that object. An existing one stays, and running nodes keep serving. For a Service, updates of the nodes also wait.",
        remedy: "set tls: true on the listener or tlsSecretName on the Ingress, or list the addresses of the proxy that terminates TLS in tlsProxy",
        severity: Stays,
    }
}
