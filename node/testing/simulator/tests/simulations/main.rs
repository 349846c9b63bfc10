//! Seeded simulations, with and without planted bugs.

mod datacenters;
mod federation;
mod full_mutations;
mod registration;
mod runs;
mod scale;
mod streaming;
