//! Validates the login callback even where only a node can validate the whole configuration. Earlier releases
//! accepted more URLs, and an update must stop before it replaces a node that still serves logins.

use tim_catalogue::Report;
use tim_config::LoginCallback;
use tim_crds::TimCluster;
use toml::Table;

use crate::objects::CONTAINER;

const VARIABLE: &str = "TIM_ACCOUNTS__CALLBACK__URL";

/// `files` are the merged configuration files, which a variable in `pod.overlay` overrides.
pub(super) fn check(cluster: &TimCluster, files: &Table) -> Result<(), Report> {
    let overlay = &cluster.spec.pod.overlay;
    let containers = overlay.get("spec").and_then(|spec| spec["containers"].as_array());
    let variable = containers
        .into_iter()
        .flatten()
        .filter(|container| container["name"] == CONTAINER)
        .flat_map(|container| container["env"].as_array().into_iter().flatten())
        .find(|variable| variable["name"] == VARIABLE);
    let of_files = || files.get("accounts")?.get("callback")?.get("url")?.as_str();
    let (field, url) = match variable {
        // Only the node knows a value from `valueFrom` or with a reference to another variable.
        Some(variable) => (
            "spec.pod.overlay",
            variable["value"].as_str().filter(|url| !url.contains("$(")),
        ),
        None => ("spec.config", of_files()),
    };
    let callback = LoginCallback {
        url: url.unwrap_or_default().to_owned(),
        ..LoginCallback::default()
    };
    callback.validate().map_err(|error| {
        let report = error.report();
        Report::new(report.cause(), format!("{field}: {}", report.observed()))
    })
}
