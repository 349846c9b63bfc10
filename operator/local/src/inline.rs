//! Checks `spec.config.inline` and `spec.federation` as the nodes will, and finds the line of the key at
//! fault.

use crate::launch::{configuration_problem, sample_configuration};
use serde_json::{Value, json};
use tim_catalogue::Report;
use tim_crds::TimCluster;
use tim_crds::document::{Origin, Problem, Secret};

const INLINE: &str = "spec.config.inline";

/// Validates the configuration that the nodes would get.
///
/// # Errors
/// The nodes would refuse it.
pub(crate) fn check(cluster: &TimCluster, origin: &Origin) -> Result<(), Problem> {
    if let Err(report) = tim_plan::federation::check(cluster) {
        let field = report.observed().split([':', ' ']).next().unwrap_or_default();
        let message = format!("{}. try: {}", report.observed(), report.remedy());
        return Err(origin.problem(report.cause(), field, message));
    }
    let Some(report) = configuration_problem(cluster) else {
        return Ok(());
    };
    if let Some((field, _)) = report.observed().split_once(".tlsProxy: ") {
        let section = field.split('[').next().unwrap_or_default();
        return Err(origin.problem(report.cause(), section, report.observed().to_owned()));
    }
    let keys = keys_at_fault(cluster, &report).join(".");
    let reason = report.observed();
    let reason = reason.strip_prefix(&format!("{INLINE}: ")).unwrap_or(reason);
    let message = if reason.contains(&keys) {
        format!("{INLINE}: {reason}. try: {}", report.remedy())
    } else {
        format!("{INLINE}: {keys}: {reason}. try: {}", report.remedy())
    };
    Err(origin.problem(report.cause(), &format!("{INLINE}.{keys}"), message))
}

/// Validates the configuration with the Secrets of `config.secretRefs`, so that no node is replaced by one
/// that cannot start. The supervisor reports a missing Secret.
pub(crate) fn check_secrets(cluster: &TimCluster, secrets: &[Secret]) -> Result<(), Report> {
    let mut texts = Vec::new();
    for reference in &cluster.spec.config.secret_refs {
        let secret = secrets.iter().find(|secret| secret.name == reference.name);
        if let Some(text) = secret.and_then(|secret| secret.data.get(&reference.key)) {
            let text = String::from_utf8_lossy(text);
            tim_plan::restrictions::check_secret(&reference.name, &text)?;
            texts.push((format!("{}/{}", reference.name, reference.key), text));
        }
    }
    if texts.len() < cluster.spec.config.secret_refs.len() {
        return Ok(());
    }
    let texts: Vec<(String, &str)> = texts.iter().map(|(name, text)| (name.clone(), &**text)).collect();
    tim_plan::node_config::check_secrets(cluster, &sample_configuration(cluster)?, &texts)
}

/// Returns the path of the innermost key that causes the same report on its own.
fn keys_at_fault(cluster: &TimCluster, report: &Report) -> Vec<String> {
    let inline = json!(cluster.spec.config.inline);
    let mut path: Vec<String> = Vec::new();
    let mut section = &inline;
    let reproduces = |path: &[String], key: &str, value: &Value| {
        let alone = path
            .iter()
            .rfold(json!({key: value}), |inner, key| json!({key: inner}));
        let mut reduced = cluster.clone();
        reduced.spec.config.inline = serde_json::from_value(alone).unwrap_or_default();
        configuration_problem(&reduced).as_ref() == Some(report)
    };
    while let Some(entries) = section.as_object()
        && let Some((key, value)) = entries.iter().find(|(key, value)| reproduces(&path, key, value))
    {
        path.push(key.clone());
        section = value;
    }
    path
}

#[cfg(test)]
mod tests {
    use crate::documents::Source;

    const HEAD: &str = "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {name: chat}\n\
                        spec:\n  config:\n    inline:\n      sessions: {per_account_max: 3}\n";

    #[test]
    fn mistakes_are_refused_with_file_line_and_key() {
        let directory = tempfile::tempdir().unwrap();
        let source = Source {
            files: vec![directory.path().join("chat.yaml")],
            cluster: None,
            replicas: None,
        };
        for (inline, code, line, key) in [
            ("limits.nope: 1", "TIM-C101", 8, "limits.nope"),
            (
                "limits:\n        connections_max: 5\n        nope: 1",
                "TIM-C101",
                10,
                "limits.nope",
            ),
            ("node:\n        zone: 1", "TIM-C102", 9, "node.zone"),
            (
                "telemetry:\n        trace_ratio: 7",
                "TIM-C102",
                9,
                "telemetry.trace_ratio",
            ),
            ("node.cluster_id: other", "TIM-C102", 8, "node.cluster_id"),
            (
                "webhooks:\n        url: http://127.0.0.1/",
                "TIM-C105",
                9,
                "webhooks.secret_file",
            ),
        ] {
            std::fs::write(&source.files[0], format!("{HEAD}      {inline}\n")).unwrap();
            let error = source.load().unwrap_err().to_string();
            let place = format!("chat.yaml:{line}:");
            assert!(
                error.starts_with(code) && error.contains(&place) && error.contains(key),
                "{error}"
            );
        }
    }

    #[test]
    fn secret_that_nodes_would_refuse_is_refused_with_the_key_and_the_remedy() {
        let directory = tempfile::tempdir().unwrap();
        let source = Source {
            files: vec![directory.path().join("chat.yaml")],
            cluster: None,
            replicas: None,
        };
        let load = |scheme: &str| {
            let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: settings}";
            let data =
                format!("stringData: {{tim.toml: 'accounts.callback.url = \"{scheme}://hidden.example/\"'}}");
            let text = format!("{HEAD}    secretRefs: [{{name: settings}}]\n---\n{secret}\n{data}\n");
            std::fs::write(&source.files[0], text).unwrap();
            source.load().err().map(|error| error.to_string())
        };
        assert_eq!(load("https"), None);
        let error = load("http").unwrap();
        assert!(
            error.contains("accounts.callback.url") && error.contains("https://"),
            "{error}"
        );
        assert!(!error.contains("hidden"), "{error}");
    }
}
