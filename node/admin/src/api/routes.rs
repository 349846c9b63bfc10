//! Every route of the admin API with its access. The router, the OpenAPI document and the reference follow
//! from this table.

use super::route::Route;
use super::{
    account_export, accounts, annotations, attachments, backend_messages, blocks, bots, bulk_import, cluster,
    conversations, declarations, deleted_rooms, deletions, devices, federation, history, identities, import,
    invitation_codes, invitations, lists, messages, moderation, permissions, pins, push, reports, rewinds,
    rooms, rosters, send, sessions, storage, streamed_messages, takeover, tenant_data, tenants, unread,
    virtual_rooms,
};
use crate::access::{Admin, Bots, Operate, Read, Scope, Tenants};

/// A row is `handler: role, tenants, bots`, and optionally a method of [`Route`] that exempts it from a rule.
/// The handler's `utoipa::path` has the method and the path.
macro_rules! routes {
    ($($module:ident::$handler:ident: $role:ident, $tenants:ident, $bots:ident $(, $option:ident)?;)*) => {
        #[derive(Debug, utoipa::OpenApi)]
        #[openapi(paths($($module::$handler),*))]
        pub(super) struct Paths;

        /// Returns all routes that need a credential.
        pub fn routes() -> Vec<Route> {
            vec![$(
                Route::new::<pastey::paste!($module::[<__path_ $handler>]), $role, _>(
                    $module::$handler,
                    Scope { tenants: Tenants::$tenants, bots: Bots::$bots },
                )$(.$option())?
            ),*]
        }
    };
}

routes! {
    accounts::register:                 Admin,   OwnTenant, NoBots;
    declarations::account:              Admin,   OwnTenant, NoBots, with_content;
    declarations::accounts:             Admin,   OwnTenant, NoBots, with_batch;
    accounts::find:                     Read,    OwnTenant, NoBots;
    import::import:                     Admin,   NoTenants, NoBots, with_batch;
    bulk_import::records:               Admin,   NoTenants, NoBots;
    bulk_import::lookup:                Admin,   NoTenants, NoBots;
    bulk_import::file:                  Admin,   NoTenants, NoBots, streaming;
    invitation_codes::create:           Admin,   OwnTenant, NoBots;
    invitation_codes::list:             Read,    OwnTenant, NoBots;
    invitation_codes::revoke:           Operate, OwnTenant, NoBots;
    accounts::bind_name:                Admin,   OwnTenant, NoBots;
    accounts::set_password:             Admin,   OwnTenant, NoBots;
    accounts::profile:                  Read,    OwnTenant, NoBots;
    accounts::peer_profile:             Read,    OwnTenant, BotAccounts;
    accounts::change_profile:           Operate, OwnTenant, NoBots, with_content;
    accounts::make_token:               Admin,   OwnTenant, NoBots;
    account_export::export:             Admin,   OwnTenant, NoBots;
    deletions::delete:                  Admin,   OwnTenant, NoBots;
    deletions::list:                    Read,    OwnTenant, NoBots;
    blocks::state:                      Read,    OwnTenant, NoBots;
    blocks::block:                      Operate, OwnTenant, NoBots;
    blocks::unblock:                    Operate, OwnTenant, NoBots;
    blocks::list:                       Read,    OwnTenant, NoBots;
    sessions::of_account:               Read,    OwnTenant, NoBots;
    sessions::end:                      Operate, OwnTenant, NoBots;
    sessions::list:                     Read,    NoTenants, NoBots;
    identities::list:                   Read,    OwnTenant, NoBots;
    identities::link:                   Admin,   OwnTenant, NoBots;
    identities::unlink:                 Admin,   OwnTenant, NoBots;
    devices::list:                      Read,    OwnTenant, NoBots;
    devices::remove:                    Operate, OwnTenant, NoBots;
    push::list:                         Read,    OwnTenant, NoBots;
    push::register:                     Operate, OwnTenant, NoBots;
    push::unregister:                   Operate, OwnTenant, NoBots;
    lists::bots:                        Read,    OwnTenant, NoBots;
    bots::create:                       Admin,   OwnTenant, NoBots;
    bots::issue:                        Admin,   OwnTenant, NoBots;
    bots::get_webhook:                  Read,    OwnTenant, NoBots;
    bots::set_webhook:                  Admin,   OwnTenant, NoBots;
    bots::remove_webhook:               Admin,   OwnTenant, NoBots;
    send::send:                         Admin,   OwnTenant, AnyBot, with_content;
    backend_messages::post:             Admin,   OwnTenant, NoBots, with_content;
    annotations::edit_as_backend:       Admin,   OwnTenant, NoBots, with_content;
    messages::tell:                     Operate, OwnTenant, NoBots, with_content;
    messages::send_as:                  Admin,   NoTenants, NoBots, with_content;
    virtual_rooms::create:              Operate, OwnTenant, NoBots;
    virtual_rooms::remove:              Operate, OwnTenant, NoBots;
    rosters::friends:                   Read,    OwnTenant, NoBots;
    rosters::add:                       Operate, OwnTenant, BotAccounts;
    rosters::remove:                    Operate, OwnTenant, BotAccounts;
    rosters::blocked:                   Read,    OwnTenant, NoBots;
    rosters::block:                     Operate, OwnTenant, NoBots;
    rosters::unblock:                   Operate, OwnTenant, NoBots;
    rosters::rooms_of:                  Read,    OwnTenant, NoBots;
    rosters::join:                      Operate, OwnTenant, NoBots;
    rosters::leave:                     Operate, OwnTenant, BotAccounts;
    rosters::blocked_rooms:             Read,    OwnTenant, NoBots;
    rosters::block_room:                Operate, OwnTenant, NoBots;
    lists::rooms:                       Read,    OwnTenant, NoBots;
    rooms::create:                      Operate, OwnTenant, NoBots;
    declarations::room:                 Admin,   OwnTenant, NoBots, with_members;
    rooms::find:                        Read,    OwnTenant, NoBots;
    rooms::change:                      Operate, OwnTenant, NoBots, with_content;
    rooms::cancel:                      Operate, OwnTenant, NoBots;
    deleted_rooms::erase:               Admin,   NoTenants, NoBots;
    rooms::fellow_members:              Read,    OwnTenant, BotAccounts;
    rooms::members:                     Read,    OwnTenant, NoBots;
    rooms::pull:                        Operate, OwnTenant, NoBots;
    rooms::kick:                        Operate, OwnTenant, NoBots;
    rooms::reject:                      Operate, OwnTenant, NoBots;
    rooms::banned:                      Read,    OwnTenant, NoBots;
    rooms::ban:                         Operate, OwnTenant, NoBots;
    history::of_accounts:               Admin,   OwnTenant, BotAccounts;
    history::of_member:                 Admin,   OwnTenant, BotAccounts;
    history::of_room:                   Admin,   OwnTenant, NoBots;
    conversations::list:                Admin,   OwnTenant, BotAccounts, with_token;
    unread::total:                      Read,    OwnTenant, NoBots;
    conversations::change_direct:       Operate, OwnTenant, NoBots;
    conversations::change_room:         Operate, OwnTenant, NoBots;
    conversations::direct_receipts:     Read,    OwnTenant, NoBots;
    conversations::room_receipts:       Read,    OwnTenant, NoBots;
    annotations::edit:                  Admin,   OwnTenant, AnyBot, with_content;
    annotations::edit_in_room:          Admin,   OwnTenant, AnyBot, with_content;
    annotations::react:                 Admin,   OwnTenant, AnyBot;
    annotations::react_in_room:         Admin,   OwnTenant, AnyBot;
    annotations::revoke_in_room:        Operate, OwnTenant, BotAccounts;
    moderation::delete_message:         Operate, OwnTenant, BotAccounts;
    moderation::delete_room_message:    Operate, OwnTenant, NoBots;
    moderation::erase_recent:           Operate, OwnTenant, NoBots;
    moderation::mute:                   Operate, OwnTenant, NoBots;
    moderation::lift_ban:               Operate, OwnTenant, NoBots;
    moderation::configure:              Operate, OwnTenant, NoBots;
    moderation::remove_reaction:        Operate, OwnTenant, NoBots;
    reports::list:                      Operate, OwnTenant, NoBots;
    reports::find:                      Operate, OwnTenant, NoBots;
    reports::count:                     Operate, OwnTenant, NoBots;
    reports::message:                   Operate, OwnTenant, NoBots;
    reports::file:                      Operate, OwnTenant, NoBots;
    reports::resolve:                   Operate, OwnTenant, NoBots;
    invitations::list:                  Read,    OwnTenant, NoBots;
    invitations::accept:                Operate, OwnTenant, BotAccounts;
    invitations::decline:               Operate, OwnTenant, BotAccounts;
    invitations::create_link:           Operate, OwnTenant, NoBots;
    invitations::revoke_links:          Operate, OwnTenant, NoBots;
    invitations::join_by_link:          Operate, OwnTenant, NoBots;
    pins::list:                         Read,    OwnTenant, NoBots;
    pins::pin:                          Operate, OwnTenant, NoBots;
    pins::unpin:                        Operate, OwnTenant, NoBots;
    pins::list_in_room:                 Read,    OwnTenant, NoBots;
    pins::pin_in_room:                  Operate, OwnTenant, NoBots;
    pins::unpin_in_room:                Operate, OwnTenant, NoBots;
    attachments::usage:                 Read,    OwnTenant, NoBots;
    storage::usage:                     Read,    OwnTenant, NoBots;
    attachments::begin_upload:          Admin,   OwnTenant, AnyBot;
    attachments::send:                  Admin,   OwnTenant, NoBots, with_content;
    attachments::of_accounts:           Admin,   OwnTenant, BotAccounts;
    attachments::of_member:             Admin,   OwnTenant, BotAccounts;
    attachments::of_room:               Admin,   OwnTenant, NoBots;
    conversations::search:              Admin,   OwnTenant, NoBots, with_token;
    streamed_messages::write:           Admin,   OwnTenant, AnyBot, streaming;
    attachments::copy:                  Admin,   OwnTenant, NoBots;
    federation::storage:                Read,    NoTenants, NoBots;
    tenant_data::summary:               Read,    OwnTenant, NoBots;
    tenant_data::export:                Admin,   OwnTenant, NoBots;
    tenant_data::file:                  Admin,   OwnTenant, NoBots;
    tenant_data::erase:                 Admin,   OwnTenant, NoBots;
    tenants::crossings:                 Read,    NoTenants, NoBots;
    tenants::infer:                     Admin,   NoTenants, NoBots;
    permissions::of_token:              Read,    OwnTenant, NoBots;
    cluster::overview:                  Read,    NoTenants, NoBots;
    cluster::traffic:                   Read,    NoTenants, NoBots;
    cluster::rebalance_progress:        Read,    NoTenants, NoBots;
    cluster::rebalance:                 Operate, NoTenants, NoBots;
    cluster::refill_progress:           Read,    NoTenants, NoBots, without_id_format;
    cluster::refill:                    Admin,   NoTenants, NoBots, without_id_format;
    rewinds::accounts:                  Read,    NoTenants, NoBots;
    rewinds::acknowledge:               Admin,   NoTenants, NoBots;
    takeover::take_over:                Admin,   NoTenants, NoBots;
    rewinds::switchover:                Operate, NoTenants, NoBots;
}
