//! `e2e/release/install.sh` installs what `e2e/release/archive` has packed, from a server on loopback.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::checkout::output;
use axum::http::{StatusCode, Uri};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use tim_e2e::generate::repository_root;

/// Publishes a release in `directory`, whose `tim` prints `version` and whose node runs `node`. Returns the
/// archive.
fn publish(directory: &Path, version: &str, node: &str) -> PathBuf {
    let programs = tempfile::tempdir().unwrap();
    for (name, command) in [("tim", format!("echo {version}").as_str()), ("tim-node", node)] {
        let path = programs.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{command}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut pack = Command::new("bash");
    pack.arg(repository_root().join("e2e/release/archive"))
        .arg(directory);
    // Building the site needs Python and npm, which `cargo test` does not.
    let site = tempfile::tempdir().unwrap();
    fs::write(site.path().join("index.html"), "").unwrap();
    pack.env("TIM_RELEASE_SITE", site.path());
    let printed = output(pack.env("TIM_RELEASE_PROGRAMS", programs.path()));
    let archive = printed.trim();
    let listed = output(Command::new("tar").args(["--list", "--file", archive]));
    assert!(listed.contains("/manual/index.html\n"), "{listed}");
    let own = fs::read_to_string(format!("{archive}.sha256")).unwrap();
    let other = format!("{:064}  timcluster-1.0.0-aarch64-apple-darwin.tar.gz\n", 0);
    fs::write(directory.join("SHA256SUMS"), other + &own).unwrap();
    archive.into()
}

/// Serves the files of a directory, and returns its URL.
async fn serve(directory: PathBuf) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let file = move |uri: Uri| async move {
        fs::read(directory.join(&uri.path()[1..])).map_err(|_| StatusCode::NOT_FOUND)
    };
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(file)).into_future());
    url
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs curl"]
async fn only_an_intact_release_that_runs_replaces_the_installed_one() {
    let [server, home] = [(); 2].map(|()| tempfile::Builder::new().prefix("a b").tempdir().unwrap());
    let url = serve(server.path().to_owned()).await;
    let bin = home.path().join(".local/bin");
    let install = |arguments: &[&str]| {
        let mut sh = Command::new("sh");
        sh.arg(repository_root().join("e2e/release/install.sh"))
            .args(arguments);
        sh.current_dir(&home)
            .env("HOME", home.path())
            .env("no_proxy", "*");
        sh
    };
    let versions = |directory: &Path| {
        assert_eq!(fs::read_dir(directory).unwrap().count(), 2);
        ["tim", "tim-node"]
            .map(|name| output(&mut Command::new(directory.join(name))))
            .concat()
    };
    let refused = |arguments: &[&str], expected: &str| {
        let result = install(arguments).output().unwrap();
        let error = String::from_utf8_lossy(&result.stderr);
        assert!(
            !result.status.success() && error.contains(expected),
            "{expected}: {error}"
        );
        assert_eq!(versions(&bin), "1\n1\n");
    };
    let from = ["--from", url.as_str()];
    let sums = server.path().join("SHA256SUMS");

    publish(server.path(), "1", "echo 1");
    assert!(output(&mut install(&from)).contains("to the start of PATH"));
    refused(&[], "pass --from");
    refused(&["--from"], "needs a value");
    refused(&["--prefix"], "unknown argument");
    refused(
        &["--from", &url.replace("//", "//localhost:1@")],
        "must start with https://",
    );
    refused(&["--from", &format!("{url}/missing")], "cannot download");
    refused(&["--from", &url, "--to", ".local/bin/tim"], "cannot write");

    let old_sums = fs::read_to_string(&sums).unwrap();
    publish(server.path(), "2", "exit 1");
    refused(&from, "tim-node does not run");
    let archive = publish(server.path(), "2", "echo 2");
    let new_sums = fs::read_to_string(&sums).unwrap();
    for (text, expected) in [
        (old_sums.as_str(), "does not match its checksum"),
        (&format!("{old_sums}{new_sums}"), "several versions"),
        ("<html>Log in</html>", "lists no archive"),
    ] {
        fs::write(&sums, text).unwrap();
        refused(&from, expected);
    }
    fs::write(&sums, new_sums).unwrap();
    let whole = fs::read(&archive).unwrap();
    fs::write(&archive, &whole[..whole.len() / 2]).unwrap();
    refused(&from, "does not match its checksum");

    fs::write(&archive, whole).unwrap();
    output(&mut install(&from));
    assert_eq!(versions(&bin), "2\n2\n");
    output(&mut install(&[&format!("--from={url}/"), "--to=~/other"]));
    assert_eq!(versions(&home.path().join("other")), "2\n2\n");
}
