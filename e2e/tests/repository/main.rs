//! Checks of the source tree and its generated files.

mod admin_references;
mod app_layers;
mod checkout;
mod compiler_wrapper;
mod effects;
mod error_codes;
mod first_manifest;
mod generated_files;
mod images;
mod install_script;
mod invariants;
mod layers;
mod links;
mod macos_scripts;
mod manifests;
mod monitoring;
mod release;
mod selectors;
mod swept_subcommands;
mod tasks;
mod workflows;
