//! Private contacts, through in-memory mailboxes.

mod cases;
mod histories;
mod interruptions;
mod mailboxes;
mod phone;
