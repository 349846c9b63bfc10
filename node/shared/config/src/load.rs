//! Loads the configuration from files and the environment, and reports its errors.

mod salvage;
mod variables;

pub use salvage::salvage;

use crate::{NodeConfig, Profile, text};
use figment::Figment;
use figment::providers::Serialized;
use figment::value::{Dict, Value};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use tim_catalogue::{Cause, Report, configuration};
use toml::de::DeValue;

/// Returns the advice for a removed key that the most similar valid key would not lead to. `key` is its full
/// path.
pub fn advice_on_removed(key: &str) -> Option<&'static str> {
    match key {
        "accounts.strangers_may_write" => Some("rename it to accounts.allow_non_friend_messages"),
        "accounts.passwords.remembered_seconds" => Some("rename it to accounts.passwords.cache_ttl_seconds"),
        "accounts.database.rest_millis" => Some("rename it to accounts.database.backoff_millis"),
        // A tenant's JWT section had it too.
        _ if key.ends_with(".jwt.sign_on") => Some(
            "move its keys to an entry of accounts.providers with id = \"default\" and this section's issuer, \
             account_claim and required_claims, as docs/how-to/sign-on.md shows",
        ),
        _ => None,
    }
}

/// Prefix of the variables that override keys: `TIM_STORAGE__CONNECTIONS_MAX=4`.
pub fn environment_prefix() -> &'static str {
    "TIM_"
}

/// An invalid configuration. Nothing was started, and a retry fails again.
#[derive(Debug, thiserror::Error)]
#[error("{report}")]
pub struct LoadError {
    report: Report,
}

impl LoadError {
    /// Returns the catalogue's cause and the details.
    pub fn report(&self) -> &Report {
        &self.report
    }

    pub(crate) fn new(cause: &'static Cause, observed: String) -> Self {
        Self {
            report: Report::new(cause, observed),
        }
    }

    pub(crate) fn with_remedy(self, remedy: &str) -> Self {
        Self {
            report: self.report.with_remedy(remedy),
        }
    }

    /// Moves an error of a cluster-wide section into a tenant's entry.
    pub(crate) fn in_tenant(self, domain: &str) -> Self {
        let observed = self.report.observed().replace("accounts.jwt", "jwt");
        let observed = observed.replace("accounts.registration", "registration");
        let observed = format!("tenants.list, domain {domain:?}: {observed}");
        Self::new(self.report.cause(), observed)
    }

    /// A TOML error, with its line in `content`.
    pub(crate) fn toml(place: &str, content: &str, error: &toml::de::Error) -> Self {
        let line = text::line_at(content.as_bytes(), error.span().map_or(0, |span| span.start));
        let reason = error.message().lines().next().unwrap_or_default();
        if toml::de::DeTable::parse(content).is_ok() {
            return Self::new(
                &configuration::UNREADABLE_FILE,
                format!("{place}:{line}: {reason}"),
            )
            .with_remedy("correct the reported key or value");
        }
        let remedy = configuration::lookalike_remedy(content, line);
        let observed = format!("{place}:{line}: not valid TOML: {reason}");
        Self::new(&configuration::UNREADABLE_FILE, observed).with_remedy(
            remedy
                .as_deref()
                .unwrap_or("correct the TOML syntax on that line"),
        )
    }

    pub(crate) fn missing(key: &str) -> Self {
        Self::new(&configuration::MISSING_FIELD, format!("{key} is not set"))
    }

    pub(crate) fn invalid(key: &str, value: &str, valid: &str) -> Self {
        Self::new(
            &configuration::INVALID_VALUE,
            format!("{key}: \"{value}\"; valid: {valid}"),
        )
    }

    pub(crate) fn unknown_name(key: &str, value: &str, valid: &[String]) -> Self {
        Self::invalid(key, value, &valid.join(", "))
    }

    pub(crate) fn in_range(key: &str, value: u64, valid: RangeInclusive<u64>) -> Result<(), Self> {
        if valid.contains(&value) {
            return Ok(());
        }
        Err(Self::invalid(
            key,
            &value.to_string(),
            &format!("{} to {}", valid.start(), valid.end()),
        ))
    }
}

/// Reads, merges and validates the configuration. `environment` is the process environment, or a test's.
///
/// # Errors
/// An unreadable file (`TIM-C103`), an unknown key with the most similar valid one (`TIM-C101`), a value of
/// the wrong type (`TIM-C102`), or an error of [`NodeConfig::validate`].
pub fn load(files: &[PathBuf], environment: &BTreeMap<String, String>) -> Result<NodeConfig, LoadError> {
    let config = merge(files, environment)?;
    config.validate()?;
    Ok(config)
}

/// As [`load`], without validation, for tools that complete a configuration first.
///
/// # Errors
/// As [`load`], except for values outside their valid set.
pub fn merge(files: &[PathBuf], environment: &BTreeMap<String, String>) -> Result<NodeConfig, LoadError> {
    let defaults = Figment::from(Serialized::defaults(NodeConfig::default()));
    let variables = read_variables(environment, &defaults);
    let mut sources = Vec::new();
    let mut trees = Vec::new();
    for file in files {
        let (content, tree) = read(file)?;
        trees.push(tree);
        sources.push((file.as_path(), content));
    }
    let mut overrides = Dict::new();
    for variable in &variables {
        insert(&mut overrides, &variable.keys, variable.value.clone());
    }
    let extract = |profile: Profile| {
        let mut figment = defaults.clone().merge(Serialized::defaults(profile.defaults()));
        for tree in &trees {
            figment = figment.merge(Serialized::defaults(tree));
        }
        figment
            .merge(Serialized::globals(&overrides))
            .extract::<NodeConfig>()
            .map_err(|error| explain(&error, &place_of(&error, &sources, &variables)))
    };
    // Any source can select the profile, which lies below all of them.
    let config = extract(Profile::Standard)?;
    let mut config = match config.security.profile {
        Profile::Standard => config,
        profile => extract(profile)?,
    };
    for tree in trees.into_iter().chain([overrides]).map(Value::from) {
        config.stated.extend(crate::stated::keys_in(&tree));
    }
    crate::secrets::attach(&mut config, environment);
    Ok(config)
}

/// Returns a file's text and its parsed form.
fn read(file: &Path) -> Result<(String, Dict), LoadError> {
    let place = file.display().to_string();
    let content = text::read(file).map_err(|error| {
        LoadError::new(&configuration::UNREADABLE_FILE, format!("{place}: {error}"))
            .with_remedy(text::remedy(&error))
    })?;
    let tree = toml::from_str(&content).map_err(|error| LoadError::toml(&place, &content, &error))?;
    Ok((content, tree))
}

/// An environment variable that sets a key.
struct Variable<'a> {
    name: &'a str,
    keys: Vec<String>,
    value: Value,
}

/// Turns `TIM_STORAGE__CONNECTIONS_MAX=4` into `storage.connections_max = 4`. Names without `__` are ignored.
fn read_variables<'a>(environment: &'a BTreeMap<String, String>, defaults: &Figment) -> Vec<Variable<'a>> {
    let mut found = Vec::new();
    for (name, value) in environment {
        let Some(path) = name.strip_prefix(environment_prefix()) else {
            continue;
        };
        let keys: Vec<String> = path.split("__").map(str::to_ascii_lowercase).collect();
        if keys.len() < 2 || keys.iter().any(String::is_empty) {
            continue;
        }
        let key = keys.join(".");
        let value = variables::parse(&key, value, defaults.find_value(&key).ok().as_ref());
        found.push(Variable { name, keys, value });
    }
    found
}

/// Returns the variable, or the file and line, of the last source that sets the key at fault.
fn place_of(error: &figment::Error, files: &[(&Path, String)], variables: &[Variable<'_>]) -> String {
    let mut path = error.path.clone();
    if let figment::error::Kind::UnknownField(field, _) = &error.kind
        && path.last() != Some(field)
    {
        path.push(field.clone());
    }
    let key = format!("{}.", path.join("."));
    let sets_key = |variable: &&Variable<'_>| {
        let own = format!("{}.", variable.keys.join("."));
        own.starts_with(&key) || key.starts_with(&own)
    };
    if let Some(variable) = variables.iter().find(sets_key).filter(|_| !path.is_empty()) {
        return format!("environment variable {}", variable.name);
    }
    let in_file =
        |(file, content): &(&Path, String)| Some(format!("{}:{}", file.display(), line_of(content, &path)?));
    files.iter().rev().find_map(in_file).unwrap_or_else(|| {
        let names = files.iter().map(|(file, _)| file.display().to_string());
        let environment = (!variables.is_empty()).then(|| "environment".to_owned());
        names.chain(environment).collect::<Vec<_>>().join(", ")
    })
}

fn line_of(content: &str, path: &[String]) -> Option<usize> {
    let root = DeValue::Table(toml::de::DeTable::parse(content).ok()?.into_inner());
    let mut value = &root;
    let mut offset = None;
    for part in path {
        let inner = match value {
            DeValue::Array(_) => value.get(part.parse::<usize>().ok()?)?,
            _ => value.get(part.as_str())?,
        };
        value = inner.get_ref();
        offset = Some(inner.span().start);
    }
    offset.map(|offset| text::line_at(content.as_bytes(), offset))
}

fn insert(tree: &mut Dict, keys: &[String], value: Value) {
    let Some((first, rest)) = keys.split_first() else {
        return;
    };
    if rest.is_empty() {
        tree.insert(first.clone(), value);
        return;
    }
    let mut inner = match tree.remove(first) {
        Some(Value::Dict(_, dict)) => dict,
        _ => Dict::new(),
    };
    insert(&mut inner, rest, value);
    tree.insert(first.clone(), Value::from(inner));
}

fn explain(error: &figment::Error, place: &str) -> LoadError {
    use figment::error::Kind;
    let path = error.path.join(".");
    match &error.kind {
        Kind::UnknownField(field, valid) => {
            let parent = error
                .path
                .iter()
                .take_while(|part| *part != field)
                .cloned()
                .collect::<Vec<_>>();
            let full = |name: &str| {
                parent
                    .iter()
                    .map(String::as_str)
                    .chain([name])
                    .collect::<Vec<_>>()
                    .join(".")
            };
            let nearest = valid.iter().max_by(|left, right| {
                strsim::jaro_winkler(left, field).total_cmp(&strsim::jaro_winkler(right, field))
            });
            let hint = match (advice_on_removed(&full(field)), nearest) {
                (Some(advice), _) => format!("; {advice}"),
                (None, Some(name)) => format!("; did you mean {}?", full(name)),
                (None, None) => String::new(),
            };
            LoadError::new(
                &configuration::UNKNOWN_FIELD,
                format!(
                    "{place}: {} is not a key of the node's configuration{hint}",
                    full(field)
                ),
            )
        }
        Kind::MissingField(field) => LoadError::missing(&format!("{path}.{field}")),
        kind => LoadError::new(&configuration::INVALID_VALUE, format!("{place}: {path}: {kind}")),
    }
}

#[cfg(test)]
mod tests;
