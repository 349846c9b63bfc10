//! `tim down --kubernetes`.

use super::site::{CRDS, Owner, RELEASE, Site};
use super::tool::output;
use crate::arguments::{DownArguments, Global};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::question::confirm;
use crate::terminal::Terminal;

/// Deletes the namespace with its data, and the CRDs unless other objects use them.
///
/// # Errors
/// The namespace belongs to another installation, the deletion is not confirmed, or a tool fails.
pub async fn down(terminal: &Terminal, global: &Global, arguments: &DownArguments) -> Outcome {
    let site = Site::select(terminal, global).await?;
    let namespace = site.namespace.as_str();
    let timeout = site.timeout();
    let has_namespace = site.has_namespace().await?;
    let crds = site.owner_of_crds().await?;
    if !has_namespace && crds != Owner::Demo {
        terminal.result(format!("{namespace}: not installed"));
        return Ok(Exit::Done);
    }
    if arguments.dry_run {
        terminal.result(format!(
            "{namespace}: would be removed with its data (dry run: nothing was changed)"
        ));
        return Ok(Exit::Done);
    }
    terminal.message(format!(
        "This deletes the namespace {namespace}, with all accounts and messages."
    ));
    confirm(terminal, namespace, arguments.yes)?;
    let kinds = CRDS.join(",");
    if has_namespace {
        if crds != Owner::Absent {
            release_finalizers(&site, &kinds).await?;
        }
        output(&mut site.kubectl(&["delete", "namespace", namespace, &timeout])).await?;
    }
    if crds == Owner::Demo {
        let others = output(&mut site.kubectl(&["get", &kinds, "--all-namespaces", "--output=name"])).await?;
        if others.is_empty() {
            output(site.kubectl(&["delete", "crd", &timeout]).args(CRDS)).await?;
        } else {
            terminal.message("The CRDs stay, because other namespaces have objects of their kinds.");
        }
    }
    terminal.result(format!("{namespace}: removed"));
    Ok(Exit::Done)
}

/// Stops the operator and removes its finalizers. Waiting for it instead would hang if its installation has
/// failed.
async fn release_finalizers(site: &Site, kinds: &str) -> Outcome<()> {
    let uninstall = [
        "uninstall",
        RELEASE,
        "--ignore-not-found",
        "--wait",
        "--cascade=foreground",
    ];
    output(site.helm(&uninstall).arg(site.timeout())).await?;
    let objects = output(&mut site.kubectl(&["get", kinds, "--output=name"])).await?;
    for object in objects.lines() {
        let patch = r#"--patch={"metadata": {"finalizers": null}}"#;
        output(&mut site.kubectl(&["patch", object, "--type=merge", patch])).await?;
    }
    Ok(())
}
