//! Programs can still depend on the clients at their paths in 0.4.0.
#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::process::Command;
use tim_e2e::generate::repository_root;

#[test]
fn released_crate_paths_resolve_together_to_the_current_crates() {
    let root = repository_root();
    let program = tempfile::tempdir().unwrap();
    let crates = [("tim-client", ""), ("tim-app", "app"), ("tim-e2ee", "e2ee")];
    let mut manifest =
        "package.name = 'program'\nlib.path = 'lib.rs'\n[workspace]\n[dependencies]\n".to_owned();
    for (name, directory) in crates {
        let path = root.join("node/client").join(directory);
        manifest += &format!("{name} = {{ version = '0.4', path = {path:?} }}\n");
    }
    fs::write(program.path().join("Cargo.toml"), manifest).unwrap();
    fs::copy(root.join("Cargo.lock"), program.path().join("Cargo.lock")).unwrap();
    // Resolves without downloading the crates of other platforms, which `cargo metadata` would need.
    let output = Command::new(env!("CARGO"))
        .args(["update", "--workspace", "--offline", "--manifest-path"])
        .arg(program.path().join("Cargo.toml"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let locked = fs::read_to_string(program.path().join("Cargo.lock")).unwrap();
    for (name, _) in crates {
        let dependency = format!("\"{name} {}\"", env!("CARGO_PKG_VERSION"));
        let entry = format!("name = \"{name}\"\nversion = \"0.4.0\"\ndependencies = [\n {dependency},\n]");
        assert!(locked.contains(&entry), "the lock file lacks {entry}");
    }
}

#[test]
fn released_package_paths_lead_to_the_current_packages() {
    let real = |path: &str| repository_root().join(path).canonicalize().unwrap();
    assert_eq!(real("node/sdk"), real("node/clients/typescript"));
    assert_eq!(real("node/client/bindings"), real("node/clients/bindings"));
}
