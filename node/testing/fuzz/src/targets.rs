//! One target per decoder.

mod account_id;
mod admin_socket;
mod backup;
mod big_data;
mod client_frame;
mod cluster_messages;
mod control_group;
mod credential;
mod encryption;
mod envelope;
mod export_cursor;
mod extension;
mod federation;
mod forwarded;
mod gossip_datagram;
mod hook_response;
mod http_call;
mod import_records;
mod import_table;
mod invitation_link;
mod journal_record;
mod json_structs;
mod json_web_token;
mod login_token;
mod message_block;
mod message_body;
mod mutation;
mod ownership;
mod peer_messages;
mod relayed;
mod replicated_event;
mod rewind_records;
mod room_bodies;
mod search_token;
mod server_api;
mod server_frame;
mod shared;
mod sync_token;
mod thrift_structs;
mod websocket_frames;
mod withdrawal_record;

/// Decodes one input, and panics if an invariant is violated.
pub type Check = fn(&[u8]);

/// Every target by name.
pub const TARGETS: &[(&str, Check)] = &[
    ("account_id", account_id::check),
    ("admin_socket", admin_socket::check),
    ("backup", backup::check),
    ("big_data", big_data::check),
    ("client_frame", client_frame::check),
    ("cluster_messages", cluster_messages::check),
    ("control_group", control_group::check),
    ("credential", credential::check),
    ("encryption", encryption::check),
    ("envelope", envelope::check),
    ("export_cursor", export_cursor::check),
    ("extension", extension::check),
    ("federation", federation::check),
    ("forwarded", forwarded::check),
    ("gossip_datagram", gossip_datagram::check),
    ("hook_response", hook_response::check),
    ("http_call", http_call::check),
    ("import_records", import_records::check),
    ("import_table", import_table::check),
    ("invitation_link", invitation_link::check),
    ("journal_record", journal_record::check),
    ("json_structs", json_structs::check),
    ("json_web_token", json_web_token::check),
    ("login_token", login_token::check),
    ("message_block", message_block::check),
    ("message_body", message_body::check),
    ("ownership", ownership::check),
    ("peer_messages", peer_messages::check),
    ("relayed", relayed::check),
    ("replicated_event", replicated_event::check),
    ("rewind_records", rewind_records::check),
    ("room_bodies", room_bodies::check),
    ("search_token", search_token::check),
    ("server_api", server_api::check),
    ("server_frame", server_frame::check),
    ("sync_token", sync_token::check),
    ("thrift_structs", thrift_structs::check),
    ("websocket_frames", websocket_frames::check),
    ("withdrawal_record", withdrawal_record::check),
];
