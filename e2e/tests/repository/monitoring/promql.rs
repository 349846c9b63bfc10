//! Finds unknown names in a query. Prometheus itself treats them as an empty result.

use std::sync::LazyLock;

use regex::Regex;
use tim_telemetry::names::ATTRIBUTES;

use super::prometheus::Sample;

static SELECTOR: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"(\w+)\{([^}]*)\}").unwrap());
static MATCHER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"(\w+)[=!]~?=?"([^"]*)""#).unwrap());
static GROUPING: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\b(?:by|on) \(([^)]*)\)").unwrap());
static BARE_METRIC: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\b((tim|process)_\w+|up)\b").unwrap());

/// The labels of each `by` and `on` clause, in order.
pub(super) fn groupings(expr: &str) -> impl Iterator<Item = Vec<&str>> {
    let lists = GROUPING.captures_iter(expr).map(|clause| clause.extract().1);
    lists.map(|[list]| list.split(',').map(str::trim).collect())
}

/// Lists the metrics, labels and label values in `expr` that no series has.
///
/// A documented label value counts as known, because a healthy node does not emit the values for failures.
pub(super) fn unknown_names(expr: &str, all_series: &[Sample]) -> Vec<String> {
    let mut unknown = Vec::new();
    for (_, [metric, matchers]) in SELECTOR.captures_iter(expr).map(|found| found.extract()) {
        let series = all_series
            .iter()
            .filter(|series| series.labels["__name__"] == metric);
        if series.clone().next().is_none() {
            unknown.push(format!("metric {metric}"));
        }
        for (_, [label, pattern]) in MATCHER.captures_iter(matchers).map(|found| found.extract()) {
            let seen = series.clone().filter_map(|series| series.labels.get(label));
            let mut values: Vec<&str> = seen.map(String::as_str).collect();
            if !values.is_empty() {
                values.extend(documented_values(label));
            }
            for alternative in pattern.split('|') {
                let wanted = Regex::new(&format!("^{alternative}$")).unwrap();
                if !values.iter().any(|value| wanted.is_match(value)) {
                    unknown.push(format!("{metric}{{{label}={alternative:?}}}"));
                }
            }
        }
    }
    for label in groupings(expr).flatten() {
        let is_selected = |series: &&Sample| expr.contains(&format!("{}{{", series.labels["__name__"]));
        let mut selected = all_series.iter().filter(is_selected);
        if !selected.any(|series| series.labels.contains_key(label)) {
            unknown.push(format!("label {label}"));
        }
    }
    let selectors_removed = SELECTOR.replace_all(expr, "");
    if let Some(metric) = BARE_METRIC.find(&GROUPING.replace_all(&selectors_removed, "")) {
        unknown.push(format!("{} has no label matchers", metric.as_str()));
    }
    unknown
}

fn documented_values(label: &str) -> Vec<&'static str> {
    if label == "error_type" {
        return tim_catalogue::all().map(|cause| cause.name).collect();
    }
    let attributes = ATTRIBUTES
        .iter()
        .filter(|attribute| attribute.name.replace('.', "_") == label);
    attributes
        .flat_map(|attribute| attribute.description.split('`').skip(1).step_by(2))
        .collect()
}
