//! Class K, from 225: the readiness of managed databases.

use crate::cause::causes;

causes! {
    DATABASE_NOT_READY = "TIM-K225" {
        name: "managed_database_not_ready",
        reason: "ManagedDatabaseNotReady",
        what: "The controller of a managed database reports that it is not ready.",
        why: "An update takes more than 10 minutes, an instance has failed, or the template has a mistake.",
        meaning: "It may still serve, but without failover. It gets no further data, and a changed template reaches no healthy database.",
        remedy: "run kubectl describe on its object, and repair it or correct spec.managedDatabases",
        severity: Retried,
    }
}
