//! Compiles the `.proto` files without a protoc binary.

const DEFAULT_CODEC: &str = "tonic_prost::ProstCodec";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "proto/tim/peer/v1/common.proto",
        "proto/tim/peer/v1/link.proto",
        "proto/tim/peer/v1/home.proto",
        "proto/tim/peer/v1/presence.proto",
        "proto/tim/peer/v1/passwords.proto",
        "proto/tim/peer/v1/delivery.proto",
        "proto/tim/peer/v1/exchange.proto",
        "proto/tim/peer/v1/streams.proto",
        "proto/tim/peer/v1/overview.proto",
        "proto/tim/peer/v1/raft.proto",
        "proto/tim/peer/v1/coordinates.proto",
        "proto/tim/peer/v1/directory.proto",
        "proto/tim/peer/v1/mailboxes.proto",
        "proto/tim/control/v1/node.proto",
        "proto/tim/border/v1/link.proto",
        "proto/tim/border/v1/replication.proto",
        "proto/tim/border/v1/repair.proto",
        "proto/tim/border/v1/accounts.proto",
        "proto/tim/border/v1/attachments.proto",
        "proto/tim/border/v1/sessions.proto",
        "proto/tim/border/v1/mailboxes.proto",
        "proto/tim/federation/v1/records.proto",
        "proto/tim/federation/v1/events.proto",
        "proto/tim/federation/v1/states.proto",
        "proto/tim/federation/v1/hosting.proto",
        "proto/tim/federation/v1/accounts.proto",
        "proto/tim/federation/v1/signals.proto",
        "proto/tim/federation/v1/attachments.proto",
    ];
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    // `bytes::Bytes` everywhere: bodies pass through without a copy.
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?;
    // The generator has one codec for all packages, and only other clusters are untrusted.
    let path = std::path::Path::new(&std::env::var("OUT_DIR")?).join("tim.federation.v1.rs");
    let code = std::fs::read_to_string(&path)?;
    if !code.contains(DEFAULT_CODEC) {
        return Err(format!("the generated code no longer names {DEFAULT_CODEC}").into());
    }
    std::fs::write(path, code.replace(DEFAULT_CODEC, "crate::bounded::BoundedCodec"))?;
    Ok(())
}
