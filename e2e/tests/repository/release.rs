//! The check of a release's glibc version.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "tests")]

use std::process::{Command, Output};
use tim_e2e::generate::repository_root;

/// Links a library against a stand-in for glibc that has these symbol versions, and checks it.
fn check(versions: &[&str]) -> Output {
    let directory = tempfile::tempdir().unwrap();
    let mut script = String::new();
    let mut libc = String::new();
    let mut program = String::new();
    for (index, version) in versions.iter().enumerate() {
        script += &format!("GLIBC_{version} {{ f{index}; }};\n");
        libc += &format!("void f{index}(void) {{}}\n");
        program += &format!("void f{index}(void); void g{index}(void) {{ f{index}(); }}\n");
    }
    for (name, text) in [("versions", script), ("libc.c", libc), ("program.c", program)] {
        std::fs::write(directory.path().join(name), text).unwrap();
    }
    for arguments in [
        "-o libc.so libc.c -Wl,--version-script=versions",
        "-o program program.c libc.so",
    ] {
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-nostdlib"])
            .args(arguments.split(' '));
        assert!(cc.current_dir(&directory).status().unwrap().success());
    }
    let mut check = Command::new("bash");
    check.arg(repository_root().join("e2e/release/check-glibc"));
    check.arg(directory.path().join("program")).output().unwrap()
}

#[test]
fn program_that_needs_a_newer_glibc_than_documented_is_refused() {
    let page = std::fs::read_to_string(repository_root().join("docs/how-to/install.md")).unwrap();
    assert!(page.contains("glibc 2.28 or newer"));
    let accepted = check(&["2.2.5", "2.9", "2.28"]);
    assert!(accepted.status.success(), "{accepted:?}");
    for version in ["2.29", "ABI_DT_RELR"] {
        let refused = check(&["2.9", version]);
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && error.contains(&format!("needs GLIBC_{version},")),
            "{error}"
        );
    }
}
