//! The resource attributes that identify this process.

use crate::Settings;
use crate::environment::Environment;
use crate::names::{SCHEMA_URL, SERVICE_INSTANCE_ID, SERVICE_NAME, SERVICE_NAMESPACE, SERVICE_VERSION};
use opentelemetry::KeyValue;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use percent_encoding::percent_decode_str;

/// Later sources win: built-in values, `OTEL_RESOURCE_ATTRIBUTES`, `OTEL_SERVICE_NAME`.
pub(crate) fn resource(settings: &Settings, environment: &Environment) -> Resource {
    let built_in = [
        (SERVICE_NAME.name, settings.service_name),
        (SERVICE_VERSION.name, settings.service_version),
        (SERVICE_NAMESPACE.name, settings.service_namespace.as_str()),
        (SERVICE_INSTANCE_ID.name, settings.service_instance_id.as_str()),
    ];
    let mut attributes: Vec<KeyValue> = built_in
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| KeyValue::new(key, value.to_owned()))
        .collect();
    // The SDK's own detector does not percent-decode.
    let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
    let listed = environment.get("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
    for entry in listed.split(',').filter(|entry| !entry.trim().is_empty()) {
        match entry.split_once('=').filter(|(key, _)| !key.trim().is_empty()) {
            Some((key, value)) => attributes.push(KeyValue::new(decode(key), decode(value))),
            None => environment.warn(format!(
                "OTEL_RESOURCE_ATTRIBUTES: {entry:?} is not KEY=VALUE and is ignored"
            )),
        }
    }
    if let Some(name) = environment.get("OTEL_SERVICE_NAME") {
        attributes.push(KeyValue::new(SERVICE_NAME.name, name.to_owned()));
    }
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_schema_url([], SCHEMA_URL)
        .with_attributes(attributes)
        .build()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(variables: &[(&str, &str)], key: &'static str) -> String {
        let resource = resource(&Settings::new("tim-node", "1"), &Environment::of(variables));
        resource.get(&key.into()).unwrap().to_string()
    }

    #[test]
    fn service_name_follows_the_specified_precedence() {
        let listed = ("OTEL_RESOURCE_ATTRIBUTES", "service.name=listed");
        assert_eq!(value(&[], "service.name"), "tim-node");
        assert_eq!(value(&[("OTEL_SERVICE_NAME", "")], "service.name"), "tim-node");
        assert_eq!(value(&[listed], "service.name"), "listed");
        assert_eq!(
            value(&[listed, ("OTEL_SERVICE_NAME", "named")], "service.name"),
            "named"
        );
    }

    #[test]
    fn attribute_values_are_percent_decoded() {
        let listed = [("OTEL_RESOURCE_ATTRIBUTES", "broken, team = chat%2C%20eu ,")];
        assert_eq!(value(&listed, "team"), "chat, eu");
    }
}
