//! Runs the real `tim` binary.

mod access;
mod accounts;
mod admin_api;
mod another_server;
mod backup;
mod bulk_import;
mod cluster;
mod cluster_key;
mod common;
mod data_centers;
mod demo;
mod federation;
mod frame;
mod kubernetes;
mod prepare;
mod presence;
mod proxy;
mod public_host;
mod released;
mod states;
mod switch_from_tim;
mod tenants;
