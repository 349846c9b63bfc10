//! What users, administrators and operators do with real node processes. One program, since what the scenarios share takes longer to
//! build than they do, and since most of a scenario's time is waiting: the next begins when another ends.
//!
//! ```text
//! cargo test -p tim-node --test scenarios conversations::rooms    # what contains these words
//! ```

#[path = "../support/mod.rs"]
mod support;

/// Makes a test for one node and one for three out of an asynchronous function that takes their number.
/// The single-node variant exercises a subset of the same code, so only `e2e/test-all.sh --full` runs it.
macro_rules! on_one_node_and_on_three {
    ($($test:ident),+ $(,)?) => {
        mod one_node { $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() { super::$test(1).await; })+ }
        mod three_nodes { $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() { super::$test(3).await; })+ }
    };
}

/// Repeats tests with Redis as the presence store, in a module whose name says whether only `--full` runs them.
/// `test(3)` names an asynchronous function that takes the number of nodes.
macro_rules! on_redis {
    (@run $test:ident) => { super::$test() };
    (@run $test:ident $nodes:literal) => {
        tokio::runtime::Runtime::new().unwrap().block_on(super::$test($nodes))
    };
    ($module:ident: $($test:ident $(($nodes:literal))?),+ $(,)?) => {
        mod $module { $(#[test]
            fn $test() { crate::support::redis::select(|| on_redis!(@run $test $($nodes)?)); })+ }
    };
}

mod accounts {
    //! Who may log in, how often, and how an account ends.

    mod account_deletion;
    mod external_records;
    mod issuer_accounts;
    mod json_web_tokens;
    mod login_callback;
    mod login_tokens;
    mod remembered_passwords;
    mod revocation;
    mod sessions;
    mod token_resumption;
    mod user_systems;
}

mod administration {
    //! What administrators and their programs do.

    mod admin_socket;
    mod admin_tls;
    mod administered_rooms;
    mod administrators;
    mod server_api;
    mod system_messages;
    mod webhook_refusals;
    mod webhooks;
}

mod conversations {
    //! What people say to each other, on one node and on three.

    mod atim;
    mod blocks;
    mod damaged_messages;
    mod one_node;
    mod retention;
    mod rooms;
    mod rooms_elsewhere;
    mod rooms_in_trouble;
    mod second_device;
    mod shared_cursors;
    mod streams;
    mod two_accounts;
}

mod hostility {
    //! Clients that are broken, mean harm, or have just been begun.

    mod bounded_memory;
    mod chat_page;
    mod common_mistakes;
    mod hostile;
    mod large_frames;
}

mod operation {
    //! What a cluster stands on, and how it is watched.

    mod certificates;
    mod database_removal;
    mod database_servers;
    mod databases;
    mod failures;
    mod gauges;
    mod lost_commits;
    mod network_partition;
    mod presence_store;
    mod proxies;
    #[cfg(debug_assertions)]
    mod repartition_crashes;
    mod repartitions;
    mod scale_out;
    mod shards;
    mod telemetry;
    mod three_nodes;
    mod upgrades;
}

mod browser;
mod client_examples;
mod datacenters;

mod federation {
    //! Independent clusters in one network.

    mod direct;
    mod directory;
    mod encrypted;
    mod flood;
    mod lying_peer;
    mod moving;
    mod outages;
    mod rooms;
    mod transient;
}

mod messenger {
    //! The extensions that messenger apps use.

    mod attachments;
    mod client;
    mod devices;
    mod lifecycle;
    mod lists;
    mod messages;
}

mod privacy {
    //! End-to-end encryption, push notifications, export and key rotation.
    mod client;
    mod keys;
    mod libolm;
    mod push;
    mod rotation;
}
