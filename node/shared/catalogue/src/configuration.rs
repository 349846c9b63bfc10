//! Class C: configuration files and manifests.

use crate::cause::causes;

causes! {
    UNKNOWN_FIELD = "TIM-C101" {
        name: "unknown_field",
        reason: "UnknownField",
        what: "A request, manifest or configuration file contains an unknown field.",
        why: "The name is misspelt, or belongs to another version.",
        meaning: "Nothing was changed.",
        remedy: "correct or remove the reported field",
        severity: Stays,
    }

    INVALID_VALUE = "TIM-C102" {
        name: "invalid_value",
        reason: "InvalidValue",
        what: "A field has an invalid value.",
        why: "The value has the wrong type or format, or is out of range.",
        meaning: "Nothing was changed.",
        remedy: "set the field to a valid value",
        severity: Stays,
    }

    UNREADABLE_FILE = "TIM-C103" {
        name: "unreadable_file",
        reason: "UnreadableFile",
        what: "A configuration file cannot be read.",
        why: "The file is missing, lacks read permission, is neither UTF-8 nor UTF-16, or is not valid YAML or TOML.",
        meaning: "The file is not applied: startup fails, or the admin credentials in it are rejected.",
        remedy: "check the file's path, permissions and syntax",
        severity: Stays,
    }

    IMMUTABLE_FIELD = "TIM-C104" {
        name: "immutable_field",
        reason: "ImmutableField",
        what: "An immutable field was changed.",
        why: "Stored data or other objects depend on the original value.",
        meaning: "Nothing was changed.",
        remedy: "restore the field's original value",
        severity: Stays,
    }

    MISSING_FIELD = "TIM-C105" {
        name: "missing_field",
        reason: "MissingField",
        what: "A required field is missing.",
        why: "The field is not set and has no default.",
        meaning: "Nothing was changed.",
        remedy: "add the missing field",
        severity: Stays,
    }

    INVALID_NAME = "TIM-C106" {
        name: "invalid_name",
        reason: "InvalidName",
        what: "A resource name is too long or malformed.",
        why: "Pod, Service and Secret names derive from it and are limited to 63 characters.",
        meaning: "Nothing was changed.",
        remedy: "use at most 40 lower-case letters, digits and '-', beginning with a letter",
        severity: Stays,
    }

    SQLITE_ONE_REPLICA = "TIM-C107" {
        name: "sqlite_one_replica",
        reason: "SqliteOneReplica",
        what: "A cluster without declared databases has more than one replica.",
        why: "By default, data is stored in a SQLite file on the node's volume, which other nodes cannot access.",
        meaning: "Nothing was changed.",
        remedy: "set replicas to 1, or declare databases with a PostgreSQL or MySQL DSN",
        severity: Stays,
    }

    INVALID_LAYOUT = "TIM-C108" {
        name: "invalid_layout",
        reason: "InvalidLayout",
        what: "The partition layout is invalid.",
        why: "No range begins at slot 0, two begin at the same slot, or one names a database that is not declared.",
        meaning: "Nothing was changed.",
        remedy: "start exactly one range at slot 0 and use only databases from spec.databases",
        severity: Stays,
    }

    GRACE_TOO_SHORT = "TIM-C109" {
        name: "grace_too_short",
        reason: "GraceTooShort",
        what: "The termination grace period is too short for a drain.",
        why: "pod.terminationGracePeriodSeconds must exceed drain.timeoutSeconds by at least 30 s.",
        meaning: "Nothing was changed.",
        remedy: "raise pod.terminationGracePeriodSeconds, or lower drain.timeoutSeconds",
        severity: Stays,
    }

    TELEMETRY_SETTING = "TIM-C110" {
        name: "telemetry_setting",
        reason: "TelemetrySetting",
        what: "A telemetry setting cannot be used as written.",
        why: "The log filter, the OTLP endpoint or an OpenTelemetry environment variable has an invalid or unsupported value.",
        meaning: "The process runs without that setting. If it is an endpoint, the signal is not exported.",
        remedy: "correct the reported setting and restart",
        severity: Stays,
    }

    INPUT_REFUSED = "TIM-C120" {
        name: "input_refused",
        reason: "InputRefused",
        what: "A node does not use the new value of a key or credential.",
        why: "The file is unreadable or invalid, or its server refuses the new value and accepts the previous one.",
        meaning: "The node keeps the previous value. A restart loses it, unless the operator has a copy.",
        remedy: "correct the file or its Secret, or make the server accept the new value; nodes retry it without a restart",
        severity: Stays,
    }

    BLANK_RESTRICTION = "TIM-C124" {
        name: "blank_restriction",
        reason: "BlankRestriction",
        what: "A setting that restricts access is present but has no value.",
        why: "A template variable is unset, or the lines below the key are commented out.",
        meaning: "The change is not applied, because the default could let more people in.",
        remedy: "give the key a value, or remove the key to accept its default",
        severity: Stays,
    }
}

/// Returns advice if a syntax error on `line` (from 1) may come from a character that is pasted from web
/// pages and looks like a valid one. Parsers often notice it only on the following line.
pub fn lookalike_remedy(text: &str, line: usize) -> Option<String> {
    let mut nearby = (1..).zip(text.lines()).take(line).skip(line.saturating_sub(2));
    nearby.find_map(|(number, content): (usize, &str)| {
        let code = content.split('#').next().unwrap_or_default();
        let name = code.chars().find_map(|character| match character {
            '\u{a0}' | '\u{202f}' | '\u{3000}' => Some("non-ASCII space"),
            '\u{200b}' | '\u{feff}' => Some("zero-width space"),
            '‘' | '’' | '“' | '”' => Some("typographic quote"),
            _ => None,
        })?;
        Some(format!("retype line {number}, which contains a {name}"))
    })
}
