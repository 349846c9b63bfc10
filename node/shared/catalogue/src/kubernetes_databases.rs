//! Class K, from 170: managed databases.

use crate::cause::causes;

causes! {
    DATABASE_MISSING = "TIM-K170" {
        name: "managed_database_missing",
        reason: "ManagedDatabaseMissing",
        what: "A managed database that may hold data no longer exists.",
        why: "Its object or its file was deleted, or was left out when the namespace was restored.",
        meaning: "Its slots are unavailable. The operator creates no empty replacement by itself.",
        remedy: "restore it as the message describes, or fill a new one from a backup with tim refill",
        severity: Stays,
    }

    TEMPLATE_UNUSABLE = "TIM-K171" {
        name: "database_template_unusable",
        reason: "DatabaseTemplateUnusable",
        what: "The operator cannot manage databases of this kind.",
        why: "The kind is not installed, not namespaced or not allowed by the chart, or the template was removed while its databases are in use.",
        meaning: "The existing databases keep serving. None of this kind is created, changed or deleted.",
        remedy: "install the kind's operator and list the kind in the chart value managedDatabases.resources, or correct spec.managedDatabases.template",
        severity: Stays,
    }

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
