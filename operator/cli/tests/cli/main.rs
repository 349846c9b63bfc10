//! Runs the real `tim` binary.

mod accounts;
mod another_server;
mod backup;
mod cluster;
mod common;
mod data_centers;
mod federation;
mod frame;
mod released;
mod states;
