//! What disturbs everybody, one by one.

mod drain;
mod layout;
mod operator;
mod second_installation;
