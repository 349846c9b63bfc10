//! Compiles the `.proto` files without a protoc binary.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "proto/tim/peer/v1/common.proto",
        "proto/tim/peer/v1/link.proto",
        "proto/tim/peer/v1/home.proto",
        "proto/tim/peer/v1/presence.proto",
        "proto/tim/peer/v1/passwords.proto",
        "proto/tim/peer/v1/delivery.proto",
        "proto/tim/peer/v1/streams.proto",
        "proto/tim/peer/v1/overview.proto",
        "proto/tim/peer/v1/raft.proto",
        "proto/tim/peer/v1/coordinates.proto",
        "proto/tim/control/v1/node.proto",
        "proto/tim/border/v1/link.proto",
        "proto/tim/border/v1/replication.proto",
        "proto/tim/border/v1/repair.proto",
        "proto/tim/border/v1/accounts.proto",
        "proto/tim/border/v1/attachments.proto",
        "proto/tim/border/v1/sessions.proto",
    ];
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    // `bytes::Bytes` everywhere: bodies pass through without a copy.
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?;
    Ok(())
}
