//! What disturbs everybody, one by one.

mod backup;
mod drain;
mod layout;
mod operator;
mod reinstallation;
mod replacement;
mod second_installation;
