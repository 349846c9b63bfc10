//! The scripts that build images.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "tests")]

use crate::checkout::output;
use std::fs::{self, File};
use std::process::Command;
use std::time::UNIX_EPOCH;
use tim_e2e::generate::repository_root;

fn script(name: &str) -> Command {
    let mut bash = Command::new("bash");
    bash.arg(repository_root().join("e2e/images").join(name));
    bash
}

#[test]
#[ignore = "needs GNU tools"]
fn build_cache_sees_changes_by_content_and_not_by_time() {
    let [source, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for (directory, name, text) in [
        (&source, "same", "1"),
        (&copy, "same", "1"),
        (&source, "src/an edit", "1"),
        (&copy, "src/an edit", "2"),
        (&source, "module", "1"),
        (&copy, "module/removed", "1"),
    ] {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        File::open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    output(script("mirror").args([source.path(), copy.path()]));
    output(Command::new("diff").arg("-r").args([source.path(), copy.path()]));
    let is_new = |name| copy.path().join(name).metadata().unwrap().modified().unwrap() > UNIX_EPOCH;
    assert_eq!(["same", "src/an edit", "module"].map(is_new), [false, true, true]);
}

/// Debian 13 and Ubuntu 24.04 divert the loader, which dpkg reports in the user's language.
#[test]
#[ignore = "needs dpkg"]
fn image_is_the_same_in_every_language() {
    let directory = tempfile::tempdir().unwrap();
    let database = directory.path();
    for name in ["status", "info"] {
        std::os::unix::fs::symlink(format!("/var/lib/dpkg/{name}"), database.join(name)).unwrap();
    }
    let libraries = output(Command::new("ldd").arg("/bin/true"));
    let loader = libraries
        .split_whitespace()
        .find(|word| word.contains("/ld-linux"))
        .unwrap();
    fs::write(
        database.join("diversions"),
        format!("{loader}\n{loader}.usr-is-merged\nlibc6\n"),
    )
    .unwrap();
    let [english, german] = ["en", "de"].map(|language| {
        let archive = database.join(language);
        let mut assemble = script("assemble");
        assemble.args(["/bin/true", "localhost/true:1"]).arg(&archive);
        assemble.env("LC_ALL", "C.UTF-8").env("LANGUAGE", language);
        output(assemble.env("DPKG_ADMINDIR", database));
        fs::read(archive).unwrap()
    });
    assert!(english == german);
}
