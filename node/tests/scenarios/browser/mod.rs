//! The chat page in a real Chromium against a real node: what two people see of each other, and what the browser saw of
//! the page. `e2e/test-all.sh tests` brings Chromium and runs these; without it they would fail, so `cargo test` leaves
//! them out.

mod accessibility;
mod conversations;
mod demo;
mod hostile;
mod keyboard;
mod leaving;
mod names;
mod people;
mod reading;
mod requests;
mod returning;
mod rooms;
mod streams;
