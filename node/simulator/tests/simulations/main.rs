//! Seeded simulations, with and without planted bugs.

mod moving;
mod mutations;
mod runs;
mod streaming;
