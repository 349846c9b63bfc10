//! The health problems that a setting causes: a refused new value, or a value that fails.

use super::{Component, Effect, HealthRegistry, Problem};
use std::sync::Arc;
use tim_catalogue::{Report, configuration};
use tim_config::reloaded::Input;
use tim_core::tenant::Tenant;

/// A setting whose value is refused or fails.
#[derive(Debug, Clone)]
pub struct InputProblem {
    /// A configuration key or section.
    pub setting: String,
    pub report: Report,
    /// Whether the previous value still serves. A restart loses it.
    pub previous_in_use: bool,
}

/// Returns the name of a tenant's own setting, or with `None` the cluster's.
pub fn setting_of(tenant: Option<&Tenant>, key: &str) -> String {
    tenant.map_or_else(
        || key.to_owned(),
        |tenant| format!("tenants.{}.{key}", tenant.as_str()),
    )
}

impl Component {
    /// Returns the setting that configures this component, if it has one.
    fn setting(&self) -> Option<String> {
        let key = match self {
            Self::Database(name) => return Some(format!("storage.databases.{name}")),
            Self::Certificate(listener) => return Some(format!("listeners.{listener}.certificate_file")),
            Self::OfTenant(tenant, component) => {
                return Some(setting_of(Some(tenant), &component.setting()?));
            }
            Self::Input(setting) | Self::Provider(setting) => setting.as_str(),
            Self::Configuration => "configuration",
            Self::Administrators => "admin.tokens_file",
            Self::Trust => "trust",
            Self::Secret => "trust.keyring_file",
            Self::StorageKey => "trust.storage_key_file",
            Self::LoginCallback => "accounts.callback",
            Self::UserDatabase => "accounts.database",
            Self::Issuer => "accounts.jwt",
            Self::Webhook(name) if *name != "bots" => "webhooks",
            Self::SendHook => "send_hook",
            Self::Push(_) => "push",
            Self::Presence => "presence.redis",
            Self::Attachments => "attachments",
            Self::DataCenterMembers => "data_center.members",
            Self::LinkKey => "data_center.link_key_file",
            _ => return None,
        };
        Some(key.to_owned())
    }
}

impl HealthRegistry {
    /// Records that a component keeps its previous input because the new one is unusable. `None` clears the
    /// problem.
    pub fn observe_refusal(&self, place: Component, refusal: Option<Report>) {
        match refusal {
            Some(report) => self.record(
                place,
                Problem {
                    report,
                    effect: Effect::Told,
                    previous_in_use: true,
                },
            ),
            None => self.clear(&place),
        }
    }

    /// [`Self::observe_refusal`] for a configuration key.
    pub fn observe_input(&self, setting: &str, refusal: Option<Report>) {
        self.observe_refusal(Component::Input(setting.to_owned()), refusal);
    }

    /// Reloads a credential and reports its refusals until it is dropped, or another is watched for the same
    /// setting.
    pub fn watch<I: Input + 'static>(&self, setting: &str, input: &Arc<I>) {
        let input = Arc::downgrade(input);
        self.inputs.lock().insert(setting.to_owned(), input);
    }

    /// Reads the files of all watched credentials.
    pub fn poll_inputs(&self) {
        let inputs = self.inputs.lock().clone();
        for (setting, input) in inputs {
            match input.upgrade().and_then(|input| input.poll()) {
                None => self.observe_input(&setting, None),
                Some(refusal) if refusal.previous_in_use => {
                    let observed = format!("{setting}: {}; the previous value stays in use", refusal.reason);
                    self.observe_input(
                        &setting,
                        Some(Report::new(&configuration::INPUT_REFUSED, observed)),
                    );
                }
                Some(refusal) => {
                    let report = Report::new(
                        &configuration::UNREADABLE_FILE,
                        format!("{setting}: {}", refusal.reason),
                    );
                    self.raise(Component::Input(setting), Effect::Told, report);
                }
            }
        }
    }

    /// Returns the current problems that concern a setting.
    pub fn input_problems(&self) -> Vec<InputProblem> {
        let problems = self.problems.lock();
        let inputs = problems.iter().filter_map(|(place, problem)| {
            Some(InputProblem {
                setting: place.setting()?,
                report: problem.report.clone(),
                previous_in_use: problem.previous_in_use,
            })
        });
        inputs.collect()
    }
}
