//! The standard `OTEL_*` variables, and warnings about values that cannot be used.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

/// A snapshot of the environment. Warnings are collected because logging is not set up while it is read.
#[derive(Default)]
pub(crate) struct Environment {
    variables: BTreeMap<String, String>,
    warnings: RefCell<BTreeSet<String>>,
}

impl Environment {
    pub(crate) fn of_process() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        Self {
            variables: variables.collect(),
            ..Self::default()
        }
    }

    #[cfg(test)]
    pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
        let variables = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Self {
            variables: variables.collect(),
            ..Self::default()
        }
    }

    /// Returns the trimmed value. The specification treats an empty variable as unset.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let value = self.variables.get(name)?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// Records a setting that cannot be used as written.
    pub(crate) fn warn(&self, warning: String) {
        self.warnings.borrow_mut().insert(warning);
    }

    pub(crate) fn into_warnings(self) -> Vec<String> {
        self.warnings.into_inner().into_iter().collect()
    }
}
