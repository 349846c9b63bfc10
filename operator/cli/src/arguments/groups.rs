//! The subcommands by task, as the overview lists them. clap can only print one flat list.

use crate::table::wrap;
use clap::Command;
use std::fmt::Write as _;

const COLUMNS: usize = 80;
const NAME_COLUMNS: usize = 13;

/// Each heading with its subcommands, the common ones first.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run a cluster", &["up", "down", "scale", "rebalance", "url"]),
    (
        "Observe and diagnose",
        &["status", "logs", "explain", "expand", "report", "bench"],
    ),
    (
        "Spread data over databases",
        &[
            "layout",
            "split",
            "move",
            "merge",
            "divide",
            "repartition",
            "database",
        ],
    ),
    (
        "Back up and recover",
        &[
            "backup",
            "restore",
            "refill",
            "takeover",
            "recover",
            "replace",
            "repair",
            "declare-restore",
            "switchover",
            "acknowledge",
        ],
    ),
    ("Manage keys", &["prepare", "rotate", "secret"]),
    (
        "Manage accounts and rooms",
        &[
            "accounts",
            "rooms",
            "bots",
            "invitations",
            "reports",
            "tenants",
            "bulk-import",
        ],
    ),
    ("Chat as a user", &["chat", "network", "export", "import"]),
    ("Get help", &["help", "version", "completion", "man"]),
];

/// Returns the help template of the top-level command.
pub(super) fn help_template(command: &Command) -> String {
    let mut template = "{before-help}{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{heading}:");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let about = subcommand.get_about().map(ToString::to_string);
            let lines = wrap(&about.unwrap_or_default(), COLUMNS - NAME_COLUMNS - 2);
            let mut name = subcommand.get_name();
            if name.len() >= NAME_COLUMNS {
                let _ = writeln!(template, "  {}", std::mem::take(&mut name));
            }
            for line in &lines {
                let name = std::mem::take(&mut name);
                let _ = writeln!(template, "  {name:NAME_COLUMNS$}{line}");
            }
        }
    }
    template + "\nOptions:\n{options}"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::command;

    #[test]
    fn every_subcommand_is_in_exactly_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|verb| !verb.is_hide_set());
        let mut defined: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS
            .iter()
            .flat_map(|(_, names)| names.iter().copied())
            .collect();
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined, "list each subcommand once in GROUPS");
    }

    #[test]
    fn overview_shows_groups_and_options_within_80_columns() {
        let help = command().term_width(COLUMNS).render_help().to_string();
        assert!(help.contains("Run a cluster:\n  up           Start"), "{help}");
        assert!(help.contains("--context") && help.contains("--version"), "{help}");
        assert!(help.lines().all(|line| line.len() <= COLUMNS), "{help}");
    }
}
