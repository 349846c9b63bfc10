//! Reads the valid part of a configuration that may have mistakes.

use super::{insert, read_variables};
use crate::NodeConfig;
use figment::Figment;
use figment::providers::Serialized;
use figment::value::{Dict, Value};
use std::collections::BTreeMap;

/// Above this number of wrong keys, the result has only defaults.
const MISTAKES_MAX: usize = 64;

/// Merges TOML texts and variables as a node does. Skips each text that is not TOML, and each key that is
/// unknown or has the wrong type. The result is not validated, and lacks the profile's defaults.
pub fn salvage(texts: &[String], environment: &BTreeMap<String, String>) -> NodeConfig {
    let mut figment = Figment::from(Serialized::defaults(NodeConfig::default()));
    let mut overrides = Dict::new();
    for variable in read_variables(environment, &figment) {
        insert(&mut overrides, &variable.keys, variable.value);
    }
    let trees = texts.iter().filter_map(|text| toml::from_str::<Dict>(text).ok());
    for tree in trees.chain([overrides]) {
        figment = figment.merge(Serialized::defaults(tree));
    }
    let mut tree = figment.find_value("").unwrap_or_else(|_| Dict::new().into());
    for _ in 0..=MISTAKES_MAX {
        match tree.deserialize() {
            Ok(config) => return config,
            Err(error) if remove(&mut tree, spoiled_by(&error.path)).is_some() => {}
            Err(_) => break,
        }
    }
    NodeConfig::default()
}

/// A mistake spoils a whole admin token, which would have more permissions without its `tenant`.
fn spoiled_by(path: &[String]) -> &[String] {
    match path {
        [section, list, _, ..] if section == "admin" && list == "tokens" => &path[..3],
        _ => path,
    }
}

/// Removes the innermost value on `path` that exists.
fn remove(tree: &mut Value, path: &[String]) -> Option<Value> {
    let (key, rest) = path.split_first()?;
    match tree {
        Value::Dict(_, table) => remove(table.get_mut(key)?, rest).or_else(|| table.remove(key)),
        Value::Array(_, items) => {
            let index: usize = key.parse().ok()?;
            remove(items.get_mut(index)?, rest).or_else(|| Some(items.remove(index)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mistakes_are_skipped() {
        let texts = [
            "typo = 1\nsessions.per_account_max = -1\naccounts.jwt = {issuer = 'idp', typo = 1}",
            "[",
            "admin.tokens = [{name = 'a', role = 'root', sha256 = ''}, {name = 'b', role = 'read', sha256 = ''}, \
             {name = 'c', role = 'read', sha256 = '', tennant = 'shop'}]",
        ];
        let variable = ("TIM_ADMIN__TOKENS_FILE".to_owned(), "/tokens".to_owned());
        let config = salvage(&texts.map(str::to_owned), &[variable].into());
        assert_eq!(config.accounts.jwt.issuer, "idp");
        assert_eq!(
            Vec::from_iter(config.admin.tokens.iter().map(|token| &token.name)),
            ["b"]
        );
        assert_eq!(config.admin.tokens_file.to_str(), Some("/tokens"));
    }
}
