//! `tim database remove`: removes a database that `tim split` or `tim move` added to a local cluster.

use crate::arguments::{DatabaseAction, DatabaseArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::status::Observation;
use crate::target::{LocalTarget, Target, find_cluster, shown_path};
use crate::terminal::Terminal;
use tim_catalogue::command_line::DATABASE_NOT_REMOVABLE;

/// Removes the database from the cluster's spec. Its file is kept.
///
/// # Errors
/// The database is unknown, in use or declared in the manifest, or the cluster is not running.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &DatabaseArguments) -> Outcome {
    let DatabaseAction::Remove = arguments.action;
    let target = LocalTarget::open(global)?;
    let cluster = find_cluster(&target, Some(&arguments.cluster)).await?;
    terminal.message(target.describe(&cluster));
    let database = &arguments.database;
    let observed = target.observe(&cluster).await?;
    check(&observed, database, &Invocation::of(global, false))?;
    if arguments.dry_run {
        terminal.result(format!(
            "{cluster}: {database} would be removed (dry run: nothing was changed)"
        ));
        return Ok(Exit::Done);
    }
    target.check_changeable(&cluster).await?;
    target.remove_database(&cluster, database)?;
    terminal.result(format!("{cluster}: {database} removed"));
    let file = target.database_file(&cluster, database);
    if file.exists() {
        terminal.message(format!(
            "{} is no longer used and can be deleted",
            shown_path(&file)
        ));
    }
    Ok(Exit::Done)
}

fn check(observed: &Observation, database: &str, invocation: &Invocation) -> Outcome<()> {
    let cluster = &observed.cluster;
    let refused = |observed: String, remedy: String| {
        Err(Failure::new(&DATABASE_NOT_REMOVABLE, observed)
            .remedy(remedy)
            .exit(Exit::Refused))
    };
    let Some(declared) = observed.databases.iter().find(|known| known.name == database) else {
        let known = observed.database_names().join(", ");
        let observed = format!("{cluster} has no database \"{database}\". Known: {known}");
        return Err(Failure::usage(observed).remedy("use one of the listed names"));
    };
    let Some(map) = observed.newest_map() else {
        let observed =
            format!("cannot check that {database} is unused: no node has reported the partition map");
        return refused(
            observed,
            format!("start the cluster with {}", invocation.command("up")),
        );
    };
    if let Some(range) = map.ranges.iter().find(|range| range.database == database) {
        let command = invocation.command(&format!("move {cluster} --from {} --to DATABASE", range.from));
        let observed = format!("{database} holds the partition at slot {}", range.from);
        return refused(observed, format!("move it away with {command}"));
    }
    let mut running = observed.repartitions.iter();
    if let Some(user) = running.find(|running| running.summary.targets.iter().any(|used| used == database)) {
        let command = invocation.command(&format!("repartition status {cluster} {} --wait", user.name));
        let observed = format!("{} ({}) uses {database}", user.name, user.phase);
        return refused(observed, format!("wait for it to end: {command}"));
    }
    if !declared.added_by_command {
        let remedy = "delete it from spec.databases there; tim up applies the change";
        return refused(
            format!("{database} is declared in the manifest"),
            remedy.to_owned(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::observation::{DeclaredDatabase, RepartitionObservation};
    use crate::status::tests::healthy;
    use tim_plan::observed::RepartitionSummary;

    fn refusal(observed: &Observation, database: &str) -> String {
        let failure = check(observed, database, &Invocation::plain()).unwrap_err();
        failure.to_string()
    }

    #[test]
    fn only_an_unused_database_that_a_command_added_is_removed() {
        let mut observed = healthy();
        for (name, added_by_command) in [("spare", false), ("d2", true)] {
            observed.databases.push(DeclaredDatabase {
                name: name.into(),
                added_by_command,
                ..DeclaredDatabase::default()
            });
        }
        check(&observed, "d2", &Invocation::plain()).unwrap();
        assert!(refusal(&observed, "d9").contains("Known: d0, spare, d2"));
        assert!(refusal(&observed, "d0").starts_with("TIM-L125 d0 holds the partition at slot 0"));
        assert!(refusal(&observed, "spare").contains("declared in the manifest"));
        observed.repartitions.push(RepartitionObservation {
            name: "chat-move-1".into(),
            phase: "Switched".into(),
            summary: RepartitionSummary {
                targets: vec!["d2".into(), "d0".into()],
                ..RepartitionSummary::default()
            },
            ..RepartitionObservation::default()
        });
        assert!(refusal(&observed, "d2").contains("chat-move-1 (Switched) uses d2"));
        observed.nodes.clear();
        assert!(refusal(&observed, "d2").contains("no node has reported the partition map"));
    }
}
