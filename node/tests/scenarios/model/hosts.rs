//! A reference model of an address's devices while its hosts fail, return, are restored and are replaced.
//!
//! Alice has two devices. Her home is alpha, and her standby is beta or delta. Bob uses gamma. Each episode
//! of a history has one fault, which strands the writes before it on one host. Then every device must show
//! what the [`rules`] expect, both while that host is down and after its return.

mod device;
mod generator;
mod rules;
mod rust_device;
mod world;

use device::Sdk;
use world::World;

async fn check(sdk: &Sdk, seeds: impl IntoIterator<Item = u64>) {
    for seed in super::seeds_or(&Vec::from_iter(seeds)) {
        let mut world = Box::pin(World::start(sdk)).await;
        for episode in generator::history(seed) {
            eprintln!("seed {seed}: {episode:?}");
            Box::pin(world.run(&episode)).await;
        }
    }
}

async fn check_typescript(seed: u64) {
    let output = tempfile::TempDir::new().unwrap();
    check(&Sdk::typescript(output.path()), [seed]).await;
}

#[tim_macros::scenario]
async fn confirmed_writes_survive_either_host() {
    check(&Sdk::Rust, 0..2).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_histories_with_the_rust_sdk() {
    check(&Sdk::Rust, 2..20).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Node and its package ws; run by e2e/test-all.sh processes"]
async fn typescript_sdk_passes_the_same_histories() {
    // This seed has the restores, after which only the SDK's outbox holds the writes.
    check_typescript(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn full_typescript_sdk_survives_the_other_faults() {
    check_typescript(0).await;
}
