//! Builds the unoptimised images and loads them into the cluster's nodes.

use super::tool::output;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use crate::verbs::up::program;
use std::path::Path;
use tokio::process::Command;

/// Returns the tag of both images, which changes with their content.
pub(super) async fn provide(terminal: &Terminal, checkout: &Path, loader: &[String]) -> Outcome<String> {
    let archives = checkout.join(format!("target/images-{}", std::process::id()));
    let mut build = Command::new("bash");
    build.arg(checkout.join("e2e/images/quick")).arg(&archives);
    terminal.message("building the images");
    // Other systems compile in a container.
    if cfg!(target_os = "linux") {
        build.arg(program::directory_with(
            terminal,
            &["tim-node", "tim-operator"],
            false,
        )?);
    }
    let provided = match output(&mut build).await {
        Ok(tag) => load(terminal, &archives, loader).await.map(|()| tag),
        failed => failed,
    };
    // `cargo clean` removes any remains.
    let _ = std::fs::remove_dir_all(&archives);
    provided
}

async fn load(terminal: &Terminal, archives: &Path, loader: &[String]) -> Outcome<()> {
    terminal.message("loading the images");
    let unexpected = |error: std::io::Error| Failure::unexpected(&error);
    for archive in std::fs::read_dir(archives).map_err(unexpected)? {
        let archive = archive.map_err(unexpected)?.path();
        output(Command::new(&loader[0]).args(&loader[1..]).arg(archive)).await?;
    }
    Ok(())
}
