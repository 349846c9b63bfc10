//! What disturbs everybody, one by one.

mod drain;
mod layout;
mod operator;
mod reinstallation;
mod replacement;
mod second_installation;
