//! The background tasks of the service layer.

use crate::accounts::{
    blocks, deletion, password_cache, revocation, rewind, sign_on, stale_cursors, token_sessions, unconfirmed,
};
use crate::{Service, attachments, presence, profiles, push, streamed, webhooks, withdrawal};
use futures::future::BoxFuture;
use std::sync::Arc;
use tim_node_runtime::datacenters::Phase;
use tim_node_runtime::jobs::Kind;

type Task = tim_node_runtime::task::Task<Service>;

pub fn list() -> Vec<Task> {
    let mut tasks = vec![
        Task::job(Kind::AccountDeletion, "Erases the data of deleted accounts")
            .after(may_change_data)
            .runs(|service| deletion::run(Arc::clone(&service.accounts))),
        Task::job(Kind::RoomErasure, "Erases the content of deleted rooms")
            .after(may_change_data)
            .runs(|service| crate::deleted_rooms::run(Arc::clone(&service.runtime))),
        Task::job(Kind::SegmentIndex, "Records where each account's messages are")
            .after(may_change_data)
            .runs(|service| deletion::segments::run(Arc::clone(&service.runtime))),
        Task::job(Kind::SearchFilters, "Records the words of each segment")
            .after(may_change_data)
            .runs(|service| crate::search_filters::run(Arc::clone(&service.runtime))),
        Task::job(Kind::MentionIndex, "Indexes the mentions in old messages, once")
            .after(may_change_data)
            .runs(|service| crate::mention_index::run(Arc::clone(&service.runtime))),
        Task::job(Kind::AccountIndex, "Fills the index of accounts")
            .after(may_change_data)
            .runs(|service| Arc::clone(&service.account_index).run()),
        Task::job(Kind::NameIndex, "Indexes names for the people directory")
            .after(may_change_data)
            .runs(|service| Arc::clone(&service.account_index).maintain_names()),
        Task::job(Kind::FileCollection, "Deletes files that no message needs")
            .runs(|service| attachments::sweep::run(Arc::clone(&service.attachments))),
        Task::job(Kind::StaleCursors, "Deletes the cursors of removed devices")
            .runs(|service| stale_cursors::run(Arc::clone(&service.accounts))),
        Task::job(Kind::RewindRepair, "Repairs the data after a rewind")
            .after(may_change_data)
            .runs(|service| rewind::run(Arc::clone(&service.accounts))),
        Task::job(Kind::KeyEpochs, "Finishes interrupted changes of key epochs")
            .after(may_change_data)
            .runs(|service| Arc::clone(&service.addresses).resume_rekeys()),
        Task::job(Kind::LostAccounts, "Deletes the accounts that a rewind has lost")
            .after(may_change_data)
            .runs(|service| rewind::lost::delete(Arc::clone(&service.accounts))),
        Task::periodic("hidden accounts", "Hides the accounts that a rewind has lost")
            .after(may_change_data)
            .runs(|service| rewind::lost::follow(&service.accounts)),
        Task::periodic("blocks", "Closes the sessions of blocked accounts")
            .runs(|service| blocks::follow(&service.runtime)),
        Task::periodic("revocations", "Closes revoked sessions")
            .runs(|service| revocation::follow(&service.accounts)),
        Task::periodic("lease renewal", "Renews the token leases of open sessions")
            .only_if(|service| token_sessions::has_leases(&service.runtime))
            .runs(|service| token_sessions::renew_leases(&service.accounts.token_sessions)),
        Task::periodic("lease release", "Ends the token leases of logged-out sessions")
            .only_if(|service| token_sessions::has_leases(&service.runtime))
            .runs(|service| token_sessions::release_leases(&service.accounts.token_sessions)),
        Task::periodic("issuer key files", "Checks the key files of JWT issuers")
            .only_if(|service| service.accounts.issuers.has_files())
            .runs(|service| service.accounts.issuers.check_files(&service.runtime.health)),
        Task::periodic(
            "unconfirmed accounts",
            "Finds declared accounts with old passwords",
        )
        .after(may_change_data)
        .runs(|service| unconfirmed::follow(&service.accounts)),
        Task::periodic("undecided settings", "Reports new defaults after an upgrade")
            .only_if(|service| crate::access::undecided::advice(&service.runtime.config).is_some())
            .after(may_change_data)
            .runs(|service| crate::access::undecided::follow(&service.runtime)),
        Task::periodic("storage ceiling", "Measures the size of files and mailboxes")
            .runs(|service| Arc::clone(service).measure_ceilings()),
        Task::periodic("offline sign-ons", "Checks offline users with their provider")
            .only_if(|service| service.accounts.sign_on.offline_interval().is_some())
            .after(may_use_refresh_tokens)
            .runs(|service| sign_on::check_offline_users(&service.accounts.sign_on)),
        Task::driver("sign-ons", "Checks sessions with their sign-on provider")
            .runs(|service| sign_on::follow(Arc::clone(&service.accounts.sign_on))),
        Task::driver("password cache", "Shares verified passwords' tags with peers")
            .runs(|service| password_cache::run(&service.runtime, &service.accounts.password_cache)),
        Task::driver("default rooms", "Adds accounts to their default rooms")
            .runs(|service| Arc::clone(&service.default_rooms).run()),
        Task::driver("client events", "Notifies clients of changes, pins and reads")
            .runs(|service| service.events.run()),
        Task::driver("profile events", "Notifies clients of changed profiles")
            .runs(|service| profiles::events::run(Arc::clone(service))),
        Task::driver("stream stops", "Stops streamed messages on request")
            .runs(|service| streamed::serve_stops(&service.streams)),
        Task::driver("invitations", "Withdraws invitations that have ended")
            .runs(|service| withdrawal::follow(&service.runtime)),
        Task::driver("presence feed", "Collects presence events for watchers")
            .runs(|service| presence::feed::follow(Arc::clone(&service.presence.feed))),
        Task::driver("presence watches", "Sends sessions their colleagues' presence")
            .only_if(|service| service.runtime.config.has_directory_presence())
            .runs(|service| service.presence.colleagues.follow(&service.presence.feed)),
        Task::periodic("unlisted people", "Hides newly unlisted people from watches")
            .only_if(|service| service.runtime.config.has_directory_presence())
            .runs(|service| service.presence.colleagues.follow_listings()),
        Task::driver("mailboxes", "Notifies the subscribers of mailboxes")
            .runs(|service| Arc::clone(&service.mailboxes).run()),
        Task::driver("bot webhooks", "Delivers events to bots")
            .runs(|service| webhooks::bots::run(Arc::clone(&service.runtime))),
        Task::driver("push", "Starts the push tasks of each database")
            .runs(|service| push::run(&service.push)),
    ];
    tasks.extend(started_elsewhere());
    tasks
}

/// Returns the tasks that the node or another task starts.
fn started_elsewhere() -> Vec<Task> {
    vec![
        Task::job(Kind::MailboxExpiry, "Applies the mailboxes' limits on age"),
        Task::job(Kind::StalePresence, "Reports the logouts that no node has seen"),
        Task::driver("presence events", "Reports logins and logouts"),
        Task::driver("send hook", "Batches the requests to the send hook"),
        Task::periodic("pending deletions", "Finds account deletions, and starts them"),
        Task::periodic("attachment store", "Probes the attachment store"),
        Task::periodic("attachment owner", "Reads who owns the attachment store"),
        Task::periodic("mailbox owners", "Registers subscribers with new owners"),
        Task::periodic("bot webhook owners", "Starts and stops the bots' feeds"),
        Task::periodic("push checks", "Finds the messages that devices have missed"),
        Task::periodic("push delivery", "Sends due push notifications"),
        Task::periodic("push keys", "Tries the changed keys of push services"),
        Task::periodic("push health", "Expires the errors of push services"),
    ]
}

/// Waits until accounts and conversations may change, which they may not while a data centre joins.
pub fn may_change_data(service: &Arc<Service>) -> BoxFuture<'_, ()> {
    service.runtime.until_serving_or(Phase::replicates)
}

/// A restored copy has the original's refresh tokens, and a provider may revoke one that is used twice.
#[crate::boxed]
async fn may_use_refresh_tokens(service: &Arc<Service>) {
    may_change_data(service).await;
    service.runtime.databases.until_delivers_outbound().await;
}
