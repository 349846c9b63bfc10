//! The migration steps, as SQL per engine. A released step never changes, because a database applies each
//! step only once.

use crate::sql::dsn::Engine;

/// One migration. Each of its statements is idempotent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Step {
    pub(super) name: &'static str,
    sqlite: &'static str,
    postgres: &'static str,
    mysql: &'static str,
}

macro_rules! step {
    ($name:literal) => {
        Step {
            name: $name,
            sqlite: include_str!(concat!("steps/", $name, ".sqlite.sql")),
            postgres: include_str!(concat!("steps/", $name, ".postgres.sql")),
            mysql: include_str!(concat!("steps/", $name, ".mysql.sql")),
        }
    };
}

/// All steps in order. Add new ones at the end; see [`super`].
pub(super) const STEPS: &[Step] = &[
    step!("m0001_first_tables"),
    step!("m0002_outbox"),
    step!("m0003_deletion"),
    step!("m0004_account_rule"),
    step!("m0005_replication"),
    step!("m0006_messenger"),
    step!("m0007_privacy"),
    step!("m0008_federation"),
    step!("m0009_mailboxes_and_quotas"),
    step!("m0010_timeline"),
    step!("m0011_journal"),
    step!("m0012_rewinds"),
    step!("m0013_reports"),
    step!("m0014_lists_and_jobs"),
    step!("m0015_writers"),
    step!("m0016_message_blocks"),
    step!("m0017_reactions_and_records"),
];

impl Step {
    pub(super) fn statements(&self, engine: Engine) -> impl Iterator<Item = &'static str> {
        let text = match engine {
            Engine::Sqlite => self.sqlite,
            Engine::Postgres => self.postgres,
            Engine::MySql => self.mysql,
        };
        text.split(';')
            .map(str::trim)
            .filter(|statement| !statement.is_empty())
    }
}
