//! Finds binaries beside the CLI. Under `cargo run`, builds them first.

use crate::failure::{Failure, Outcome};
use crate::invocation::runs_through_cargo;
use crate::terminal::Terminal;
use std::path::{Path, PathBuf};
use std::process::Command;
use tim_catalogue::command_line;

const NAME: &str = "tim-node";

/// Returns the path of the node binary. Under `cargo run`, first builds it with the CLI's profile.
///
/// # Errors
/// The binary is missing, or the build fails.
pub(in crate::verbs) fn find(terminal: &Terminal, built_already: bool) -> Outcome<PathBuf> {
    Ok(directory_with(terminal, &[NAME], built_already)?.join(NAME))
}

/// Like [`find`] for several binaries. Returns their directory.
pub(in crate::verbs) fn directory_with(
    terminal: &Terminal,
    names: &[&str],
    built_already: bool,
) -> Outcome<PathBuf> {
    // On macOS, the path is that of the symbolic link by which the CLI was started.
    let own = std::env::current_exe().and_then(std::fs::canonicalize);
    let own = own.map_err(|error| Failure::unexpected(&error))?;
    let folder = own.parent().unwrap_or_else(|| Path::new("."));
    if runs_through_cargo() && !built_already {
        build(terminal, folder, names)?;
    }
    let mut programs = names.iter().map(|name| folder.join(name));
    let Some(program) = programs.find(|program| !program.is_file()) else {
        return Ok(folder.to_owned());
    };
    let observed = format!("{} does not exist", program.display());
    Err(Failure::new(&command_line::NODE_PROGRAM_MISSING, observed))
}

/// Builds with cargo, which shows its own progress.
fn build(terminal: &Terminal, folder: &Path, names: &[&str]) -> Outcome<()> {
    let profile = profile_of(folder);
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let manifest = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default();
    let mut command = Command::new(cargo);
    command
        .args(["build", "--profile", &profile])
        .args(names.iter().flat_map(|&name| ["--package", name, "--bin", name]))
        .current_dir(manifest);
    // `cargo run` set these for this package. The build script of `ring` watches them, so every run would
    // rebuild it.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") || text == "OUT_DIR" {
            command.env_remove(name);
        }
    }
    if cfg!(feature = "build-node") {
        // The feature set that this binary was built with, so only linking is left.
        command.args(["--package", "tim-cli", "--features", "tim-cli/build-node"]);
    }
    if cfg!(feature = "test-features") {
        // The features of the alias `tim` in .cargo/config.toml.
        command.args(["--features", "tim-cli/test-features"]);
    }
    let status = command.status().map_err(|error| Failure::unexpected(&error))?;
    if status.success() {
        return Ok(());
    }
    terminal.message("");
    Err(Failure::new(
        &command_line::BUILD_FAILED,
        format!("cargo build --profile {profile} -p {} failed", names.join(" -p ")),
    ))
}

/// Returns the Cargo profile that writes to this directory.
fn profile_of(folder: &Path) -> String {
    match folder.file_name().and_then(|name| name.to_str()) {
        Some("debug") | None => "dev".to_owned(),
        Some(name) => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_follows_from_the_directory() {
        assert_eq!(profile_of(Path::new("/target/debug")), "dev");
        assert_eq!(profile_of(Path::new("/target/local")), "local");
        assert_eq!(profile_of(Path::new("/target/release")), "release");
    }
}
