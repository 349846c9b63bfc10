//! Compiles the `.proto` files without a protoc binary.

use protox::prost_reflect::{DescriptorPool, MessageDescriptor};
use std::error::Error;
use std::path::PathBuf;

const DEFAULT_CODEC: &str = "tonic_prost::ProstCodec";
/// The packages whose messages other clusters send.
const BOUNDED_PACKAGES: [&str; 2] = ["federation", "border"];
/// Limits the nesting of those messages, and so rules out recursive ones.
const DEPTH_MAX: usize = 8;

fn main() -> Result<(), Box<dyn Error>> {
    let files = [
        "tim/peer/v1/common.proto",
        "tim/peer/v1/link.proto",
        "tim/peer/v1/home.proto",
        "tim/peer/v1/presence.proto",
        "tim/peer/v1/passwords.proto",
        "tim/peer/v1/delivery.proto",
        "tim/peer/v1/exchange.proto",
        "tim/peer/v1/streams.proto",
        "tim/peer/v1/overview.proto",
        "tim/peer/v1/raft.proto",
        "tim/peer/v1/coordinates.proto",
        "tim/peer/v1/directory.proto",
        "tim/peer/v1/mailboxes.proto",
        "tim/peer/v1/ceilings.proto",
        "tim/peer/v1/withdrawals.proto",
        "tim/control/v1/node.proto",
        "tim/border/v1/link.proto",
        "tim/border/v1/replication.proto",
        "tim/border/v1/repair.proto",
        "tim/border/v1/accounts.proto",
        "tim/border/v1/attachments.proto",
        "tim/border/v1/sessions.proto",
        "tim/border/v1/mailboxes.proto",
        "tim/federation/v1/records.proto",
        "tim/federation/v1/events.proto",
        "tim/federation/v1/states.proto",
        "tim/federation/v1/hosting.proto",
        "tim/federation/v1/accounts.proto",
        "tim/federation/v1/signals.proto",
        "tim/federation/v1/attachments.proto",
    ];
    println!("cargo:rerun-if-changed=../proto");
    let descriptors = protox::compile(files, ["../proto"])?;
    let output = PathBuf::from(std::env::var("OUT_DIR")?);
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    std::fs::write(output.join("layouts.rs"), layouts(&pool)?)?;
    // `bytes::Bytes` everywhere: bodies pass through without a copy.
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(descriptors)?;
    // The generator has one codec for all packages, and only other clusters are untrusted.
    let path = output.join("tim.federation.v1.rs");
    let code = std::fs::read_to_string(&path)?;
    if !code.contains(DEFAULT_CODEC) {
        return Err(format!("the generated code no longer names {DEFAULT_CODEC}").into());
    }
    std::fs::write(path, code.replace(DEFAULT_CODEC, "crate::bounded::BoundedCodec"))?;
    Ok(())
}

/// Returns the implementations of `bounded::Bounded`.
fn layouts(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let mut code = String::new();
    for package in BOUNDED_PACKAGES {
        let files = pool.files();
        for file in files.filter(|file| file.package_name() == format!("tim.{package}.v1")) {
            for message in file.messages() {
                let name = message.name();
                let layout = layout(&message, DEPTH_MAX)?;
                code += &format!(
                    "impl Bounded for crate::{package}::v1::{name} {{ const LAYOUT: Layout = {layout}; }}\n"
                );
            }
        }
    }
    Ok(code)
}

fn layout(message: &MessageDescriptor, depth: usize) -> Result<String, Box<dyn Error>> {
    let Some(depth) = depth.checked_sub(1) else {
        return Err(format!("{} is nested too deeply", message.full_name()).into());
    };
    let mut nested = Vec::new();
    for field in message.fields() {
        if let Some(inner) = field.kind().as_message() {
            nested.push(format!("({}, {})", field.number(), layout(inner, depth)?));
        }
    }
    Ok(format!("Layout(&[{}])", nested.join(", ")))
}
