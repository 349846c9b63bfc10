//! Seeded simulations, with and without planted bugs.

mod audience;
mod datacenters;
mod disks;
mod federation;
mod full_mutations;
mod overload;
mod registration;
mod runs;
mod scale;
mod streaming;
