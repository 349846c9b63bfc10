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
}
