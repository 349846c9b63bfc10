//! Class K, from 215: database classes, and the CAs of managed databases.

use crate::cause::causes;

causes! {
    CLASS_UNUSABLE = "TIM-K215" {
        name: "database_class_unusable",
        reason: "DatabaseClassUnusable",
        what: "The operator cannot expand the database class.",
        why: "The chart has no enabled class of this name, or the spec lacks a field that the class needs.",
        meaning: "The existing databases keep serving. None is created, changed or deleted.",
        remedy: "correct spec.managedDatabases.class, add the field that the message names, or enable the class in the chart value managedDatabases.classes",
        severity: Stays,
    }

    DATABASE_CA_MISSING = "TIM-K216" {
        name: "database_ca_missing",
        reason: "DatabaseCaMissing",
        what: "The CA of a managed database is missing.",
        why: "The database has published its DSN, but there is no Secret or key as caSecret describes.",
        meaning: "Nodes keep the DSN and the CA that they have. A new database gets no data.",
        remedy: "restore the Secret, or correct caSecret in spec.managedDatabases or in its class",
        severity: Stays,
    }
}
