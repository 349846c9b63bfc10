//! Private contacts, through in-memory mailboxes.

mod cases;
mod histories;
mod mailboxes;
mod phone;
