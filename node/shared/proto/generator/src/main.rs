//! Writes the code of `tim-proto`: `cargo generate-proto`. Unlike `cargo generate`, it compiles no crate that
//! uses that code.

use std::path::Path;

fn main() -> std::io::Result<()> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("generated");
    for (name, code) in tim_proto_generator::FILES {
        let path = directory.join(name);
        // A new file time would make Cargo rebuild most of the workspace.
        if !std::fs::read_to_string(&path).is_ok_and(|committed| committed == code) {
            std::fs::write(path, code)?;
        }
    }
    Ok(())
}
