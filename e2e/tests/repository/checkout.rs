//! Cargo works in a checkout that has lost its executable bits or gained CRLF, and git causes no CRLF.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::fs;
use std::process::Command;
use tim_e2e::generate::repository_root;

const PROGRAM: &str = r#"
fn main() { println!("{:?} {:?}", std::env::args().nth(1), std::env::var("RUST_TEST_THREADS").ok()); }
#[test] fn prints() { println!("threads={} in {:?}", std::env::var("RUST_TEST_THREADS").unwrap_or_default(), std::env::temp_dir()); }
#[test] fn fails() { panic!(); }
"#;

/// Returns the output of a command that must succeed.
pub(crate) fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn cargo_needs_neither_executable_bits_nor_unix_line_endings() {
    let directory = tempfile::Builder::new().prefix("a checkout").tempdir().unwrap();
    let root = directory.path();
    for name in [".cargo", "src"] {
        fs::create_dir(root.join(name)).unwrap();
    }
    for file in fs::read_dir(repository_root().join(".cargo")).unwrap().flatten() {
        let text = fs::read_to_string(file.path()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        fs::write(root.join(".cargo").join(file.file_name()), lines.join("\r\n")).unwrap();
    }
    fs::write(
        root.join("Cargo.toml"),
        "[package]\nname = 'probe'\nedition = '2024'\n[workspace]",
    )
    .unwrap();
    fs::write(root.join("src/main.rs"), PROGRAM).unwrap();
    let cargo = |arguments: &[&str]| {
        let kept = ["PATH", "HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN"];
        let kept = kept
            .into_iter()
            .filter_map(|name| Some((name, std::env::var_os(name)?)));
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(arguments).current_dir(root).env_clear().envs(kept);
        cargo
    };

    assert_eq!(
        output(&mut cargo(&["run", "two $words"])),
        "Some(\"two $words\") None\n"
    );
    let test = || cargo(&["test", "prints", "--", "--nocapture"]);
    let chosen = output(test().env("RUST_TEST_THREADS", "3").env("TMPDIR", root));
    assert!(chosen.contains(&format!("threads=3 in {root:?}")), "{chosen}");
    assert!(!cargo(&["test", "fails"]).output().unwrap().status.success());
    if cfg!(target_os = "linux") {
        let cores: u32 = output(Command::new("nproc").env_remove("OMP_NUM_THREADS"))
            .trim()
            .parse()
            .unwrap();
        let defaults = output(&mut test());
        assert!(
            defaults.contains(&format!("threads={} ", cores + 4)),
            "{defaults}"
        );
    }
}

#[test]
#[ignore = "needs git"]
fn autocrlf_changes_neither_scripts_nor_fixtures() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let files = [
        ("e2e/images/compile", "a\nb\n"),
        ("e2e/fixtures/release/key", "a\r\nb\n"),
        ("node/testing/fuzz/seeds/import_records/numbers", "a\r\nb\r\n"),
    ];
    fs::copy(
        repository_root().join(".gitattributes"),
        root.join(".gitattributes"),
    )
    .unwrap();
    for (path, text) in files {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), text).unwrap();
    }
    for arguments in ["init", "add .", "checkout-index --all --prefix=clone/"] {
        let mut git = Command::new("git");
        // A git hook's variables would select the real repository.
        git.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        output(
            git.args(["-c", "core.autocrlf=true"])
                .args(arguments.split(' '))
                .current_dir(root),
        );
    }
    for (path, text) in files {
        assert_eq!(
            fs::read_to_string(root.join("clone").join(path)).unwrap(),
            text,
            "{path}"
        );
    }
}
