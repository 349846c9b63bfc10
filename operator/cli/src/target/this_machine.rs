//! Guards the subcommands that act only on local clusters. If the options select Kubernetes, they fail and
//! name the equivalent command, rather than act on a local cluster by accident.

use super::means_kubernetes;
use crate::arguments::{Global, Verb};
use crate::failure::{Failure, Outcome};
use std::path::PathBuf;
use tim_plan::names;

/// Refuses a local-only subcommand if the options select Kubernetes.
///
/// # Errors
/// The options select Kubernetes, and the subcommand needs a local cluster (exit 2).
pub fn refuse_kubernetes(global: &Global, kubectl_plugin: bool, verb: &Verb) -> Outcome<()> {
    if !means_kubernetes(global, kubectl_plugin) {
        return Ok(());
    }
    let Some((name, instead)) = instead(&kubectl(global), verb) else {
        return Ok(());
    };
    let asked = match (&global.context, &global.namespace) {
        (Some(context), _) => format!("--context {context}"),
        (None, Some(namespace)) => format!("--namespace {namespace}"),
        (None, None) => "kubectl tim".to_owned(),
    };
    let observed = format!("{asked} selects Kubernetes, but {name} can only discover local clusters");
    Err(Failure::usage(observed).remedy(instead))
}

/// Returns the kubectl command with the user's context and namespace.
fn kubectl(global: &Global) -> String {
    let option = |name: &str, value: &Option<String>| {
        let value = value.as_ref();
        value.map_or_else(String::new, |value| format!(" --{name} {value}"))
    };
    let context = option("context", &global.context);
    format!("kubectl{context}{}", option("namespace", &global.namespace))
}

/// Returns the subcommand's name and its Kubernetes equivalent, or `None` if it supports Kubernetes.
fn instead(kubectl: &str, verb: &Verb) -> Option<(&'static str, String)> {
    let or_placeholder = |cluster: &Option<String>| cluster.clone().unwrap_or_else(|| "CLUSTER".to_owned());
    match verb {
        Verb::Up(up) if up.kubernetes => None,
        Verb::Down(down) if down.kubernetes => None,
        Verb::Up(up) => Some(("tim up", format!("{kubectl} apply{}", files(&up.files)))),
        Verb::Down(down) => {
            let cluster = down.cluster_name().unwrap_or("CLUSTER");
            let stop = format!("{kubectl} scale timcluster {cluster} --replicas 0");
            Some(("tim down", format!("{stop} stops the nodes and keeps the data")))
        }
        Verb::Database(database) => {
            let cluster = &database.cluster;
            let name = &database.database;
            let edit = format!("{kubectl} edit timcluster {cluster}");
            Some((
                "tim database",
                format!("{edit}, and delete {name} from spec.databases"),
            ))
        }
        Verb::Backup(backup) if backup.to.is_some() => Some((
            "tim backup --to",
            "omit --to; the backup goes to the bucket in spec.backup".to_owned(),
        )),
        Verb::Restore(_) => Some((
            "tim restore",
            format!("set spec.restore in a new TimCluster, then {kubectl} apply -f FILE"),
        )),
        Verb::Url(url) => {
            let service = names::client_service(&or_placeholder(&url.cluster));
            Some(("tim url", format!("{kubectl} get service {service}")))
        }
        _ => None,
    }
}

fn files(files: &[PathBuf]) -> String {
    if files.is_empty() {
        return " -f FILE".to_owned();
    }
    let named = files.iter().map(|file| format!(" -f {}", file.display()));
    named.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use crate::exit::Exit;
    use clap::Parser;

    /// Returns the error message if the command is refused.
    fn refused(line: &str, kubectl_plugin: bool) -> Option<String> {
        let arguments = Arguments::try_parse_from(line.split_whitespace()).unwrap();
        let verb = arguments.verb.unwrap();
        let failure = refuse_kubernetes(&arguments.global, kubectl_plugin, &verb).err()?;
        assert_eq!(failure.exit_code(), Exit::Usage, "{line}");
        Some(failure.to_string())
    }

    #[test]
    fn local_only_subcommands_refuse_kubernetes_options() {
        let expected = [
            ("tim down chat", "scale timcluster chat --replicas 0"),
            ("tim up chat.yaml", "apply -f chat.yaml"),
            ("tim database remove chat d2", "edit timcluster chat"),
            ("tim url --cluster chat", "get service chat"),
        ];
        for (line, instead) in expected {
            for options in ["--context prod -n team", "--context prod", "-n team"] {
                let told = refused(&format!("{line} {options}"), false).unwrap();
                assert!(told.contains(instead), "{line}: {told}");
                for part in options.replace("-n ", "--namespace ").split(" --") {
                    assert!(told.contains(part.trim_start_matches('-')), "{line}: {told}");
                }
            }
            assert!(refused(line, true).unwrap().contains("kubectl tim"), "{line}");
            assert_eq!(refused(line, false), None, "{line}");
        }
    }

    #[test]
    fn subcommands_with_url_or_no_target_are_allowed() {
        for line in [
            "tim chat --as alice bob --url ws://127.0.0.1:5080/tim",
            "tim bench --url ws://127.0.0.1:5080/tim",
            "tim accounts import a --token-file t --url http://127.0.0.1:5082",
            "tim accounts import a --dry-run",
            "tim status",
            "tim logs chat-1",
            "tim scale chat --replicas 2",
            "tim explain",
        ] {
            assert_eq!(refused(line, true), None, "{line}");
        }
    }
}
