//! `.cargo/rustc` must not change the builds that are shipped or debugged.

use std::process::Command;

#[test]
fn wrapper_changes_only_plain_unoptimised_builds() {
    let compile = |arguments: &str| {
        let output = Command::new("bash")
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../.cargo/rustc"))
            .env("CARGO_CRATE_NAME", "tim_core")
            .arg("echo")
            .args(arguments.split(' '))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    assert!(compile("lib.rs -C strip=debuginfo").contains("passes="));
    for arguments in [
        "lib.rs -C opt-level=3",
        "lib.rs -C debuginfo=2",
        "lib.rs -C incremental=target",
        "lib.rs --target wasm32-unknown-unknown",
    ] {
        assert_eq!(compile(arguments).trim_end(), arguments);
    }
}
