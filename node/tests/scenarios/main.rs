//! What users, administrators and operators do with real nodes. One binary, because the shared support takes
//! long to build.
//!
//! ```text
//! cargo test --test scenarios conversations::rooms    # filter by name
//! ```

// Virtual time needs Linux.
#![cfg(target_os = "linux")]

#[path = "../support/mod.rs"]
mod support;

/// Makes a test for one node and one for three out of an asynchronous function that takes their number.
/// The single-node variant exercises a subset of the same code.
macro_rules! on_one_node_and_on_three {
    ($($(#[$attribute:meta])* $test:ident),+ $(,)?) => {
        mod full_one_node { $(#[tim_macros::scenario] #[ignore = "slow"]
            async fn $test() { super::$test(1).await; })+ }
        mod three_nodes { $(#[tim_macros::scenario] $(#[$attribute])*
            async fn $test() { super::$test(3).await; })+ }
    };
}

/// Makes two tests out of each asynchronous function: `embedded` in process, and `$name` on processes with
/// Redis as the presence store. `test(3)` passes a number of nodes, and makes only the second.
macro_rules! on_redis {
    (@embedded $(#[$attribute:meta])* $test:ident) => {
        #[tim_macros::scenario]
        $(#[$attribute])*
        async fn embedded() { super::$test().await; }
    };
    (@embedded $test:ident $nodes:literal) => {};
    ($name:ident: $($(#[$attribute:meta])* $test:ident $(($nodes:literal))?),+ $(,)?) => {
        $(mod $test {
            on_redis!(@embedded $(#[$attribute])* $test $($nodes)?);

            #[test]
            #[ignore = "needs Redis"]
            fn $name() {
                let runtime = tokio::runtime::Runtime::new().unwrap();
                crate::support::redis::select(|| runtime.block_on(super::$test($($nodes)?)));
            }
        })+
    };
}

mod accounts {
    //! Who may log in, how often, and how an account ends.

    mod account_deletion;
    mod account_export;
    mod credentials;
    mod directory;
    mod external_records;
    mod find_account;
    mod issuer_accounts;
    mod json_web_tokens;
    mod jwt_revocation;
    mod login_callback;
    mod login_tokens;
    mod outsiders;
    mod profile_events;
    mod registration;
    mod remembered_passwords;
    mod revocation;
    mod sessions;
    mod sign_on;
    mod tenants;
    mod token_resumption;
    mod user_systems;
}

mod administration {
    //! What administrators and their programs do.

    mod admin_socket;
    mod admin_tls;
    mod administered_rooms;
    mod administrators;
    mod app_logins;
    mod audience;
    mod backend_messages;
    mod bot_accounts;
    mod bots;
    mod bulk_import;
    mod declarations;
    mod idempotency;
    mod registered_names;
    mod reports;
    mod route_scope;
    mod send_hook;
    mod server_api;
    mod system_messages;
    mod temporary_password;
    mod tenant_data;
    mod webhook_refusals;
    mod webhooks;
}

mod conversations {
    //! What people say to each other, on one node and on three.

    mod atim;
    mod blocks;
    mod damaged_messages;
    mod one_node;
    mod packed_history;
    mod retention;
    mod room_faults;
    mod rooms;
    mod rooms_elsewhere;
    mod second_device;
    mod shared_cursors;
    mod streams;
}

mod hostility {
    //! Clients that are broken, mean harm, or have just been begun.

    mod bounded_memory;
    mod chat_page;
    mod common_mistakes;
    mod cost;
    mod default_limits;
    mod hostile;
    mod large_frames;
    mod storage_budget;
    mod system_limits;
    mod unsolicited;
}

mod operation {
    //! What a cluster stands on, and how it is watched.

    mod abandoned_copies;
    mod backups;
    mod certificates;
    mod clones;
    mod concurrent_moves;
    mod continued_traces;
    mod cutoffs;
    mod database_removal;
    mod database_servers;
    mod databases;
    mod drills;
    mod failures;
    mod filled_disks;
    mod full_maintenance;
    mod full_server_faults;
    mod gauges;
    mod idle_sessions;
    mod inputs;
    mod lost_accounts;
    mod lost_commits;
    mod maintenance_matrix;
    mod many_databases;
    mod network_partition;
    mod old_data;
    mod ownership;
    mod presence_store;
    mod proxies;
    mod rebalance;
    mod refills;
    mod repartition_crashes;
    mod repartitions;
    mod safeguards;
    mod sampling;
    mod scale_out;
    mod shards;
    mod shared_disks;
    mod slow_causes;
    mod slow_requests;
    mod standbys;
    mod status;
    mod telemetry;
    mod three_nodes;
    mod unflushed_moves;
    mod upgrades;
    mod withdrawal_log;
    mod wrong_databases;
    mod wrong_servers;
}

mod browser;
mod client_examples;
mod datacenters;
mod model;
mod service;
mod test_cluster;

mod federation {
    //! Independent clusters in one network.

    mod direct;
    mod directory;
    mod encrypted;
    mod failover;
    mod files;
    mod flood;
    mod keys;
    mod lying_peer;
    mod moving;
    mod outages;
    mod outbox;
    mod partners;
    mod relay;
    mod repeated_writes;
    mod rooms;
    mod standby;
    mod storage;
    mod transient;
}

mod messenger {
    //! The extensions that messenger apps use.

    mod app;
    mod attachments;
    mod busy_node;
    mod caches;
    mod client;
    mod devices;
    mod events;
    mod lifecycle;
    mod lists;
    mod local_store;
    mod messages;
    mod request_order;
    mod rights;
    mod room_state;
    mod rooms;
    mod streamed;
    mod uploads;
}

mod privacy {
    //! End-to-end encryption, push notifications, export and key rotation.
    mod client;
    mod deleted_rooms;
    mod erasure;
    mod fetch;
    mod keys;
    mod libolm;
    pub(crate) mod mailboxes;
    mod markers;
    mod others_messages;
    mod private_contacts;
    mod push;
    mod rewinds;
    mod rotation;
}

mod units {
    //! The unit tests of crates that would otherwise compile a second time.

    mod admin;
}
