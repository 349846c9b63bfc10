//! `docs/reference/access.md` from the declarations of operations and admin routes.

use super::page_head;
use std::fmt::Write as _;
use tim_node_admin::{Bots, Tenants};
use tim_node_service::messenger;
use tim_node_service::policy::{self, Content, Ending, Fetch, Hook, Ordering, Route, WritePath};

const LEAD: &str = "These tables show which credentials reach each operation and admin route. \
    A user's [permissions](permissions.md) apply on top.";

const OPERATIONS: &str = "## Operations of command 98

A *fetch* is a read without a session. In a session, later frames wait for an *exclusive* operation. Messages and confirmations
do not wait for a *background* one, and an *immediate* one does not wait for background operations.

| Operation | Connection | Bots | Ordering |
|---|---|---|---|
";

const WRITE_PATHS: &str = "
## Paths of a user's content

A mute, a closed room, a removal and a ban stop a path in that room. They also stop it in a direct conversation that only this room allows:
with a message that names the room, or under `accounts.reach: assigned`. A block stops it if the blocker is its only recipient.
If a leader has closed the room, the leaders can still pin, change the details and the member list, and add a note to a removal.

| Path | Operations and commands | Stopped by | Send hook |
|---|---|---|---|
";

const ROUTES: &str = "
## Admin routes

The roles are `read`, `operate` and `admin`, from lowest to highest. A request that would let an account read messages, or would write
as an account, can need `admin` on a route with a lower role. A [tenant's token](../how-to/tenants.md) reaches only that tenant's accounts
and rooms, and a [bot credential](../how-to/bots.md) only its own account. Neither may use `HEAD`.

| Route | Lowest role | Tenant's token | Bot credential |
|---|---|---|---|
";

pub(super) fn render() -> String {
    let mut page = page_head("Access", LEAD) + OPERATIONS;
    for operation in messenger::policies() {
        let ordering = match operation.ordering {
            Ordering::Exclusive => "exclusive",
            Ordering::Background => "background",
            Ordering::Immediate => "immediate",
        };
        let (connection, ordering) = match (operation.route, operation.fetch) {
            (Route::MailboxInfo | Route::Mailbox(_), _) => ("mailbox, without a login", "none"),
            (_, Fetch::Fetchable) => ("session or fetch", ordering),
            (_, Fetch::NoFetch) => ("session", ordering),
        };
        let bots = match operation.bots {
            policy::Bots::BotsToo => "yes",
            policy::Bots::NoBots => "no",
        };
        let _ = writeln!(
            page,
            "| `{}` | {connection} | {bots} | {ordering} |",
            operation.name
        );
    }
    page.push_str(WRITE_PATHS);
    page.extend(WritePath::ALL.iter().copied().map(write_path));
    page.push_str(ROUTES);
    let mut routes = tim_node_admin::routes();
    routes.sort_by(|one, other| one.path.cmp(&other.path));
    for route in routes {
        let tenants = match route.scope.tenants {
            Tenants::OwnTenant => "yes",
            Tenants::NoTenants => "no",
        };
        let bots = match route.scope.bots {
            Bots::AnyBot => "any",
            Bots::BotAccounts => "of a bot account",
            Bots::NoBots => "no",
        };
        let method = route.method;
        let path = route.path;
        let role = route.role.as_str();
        let _ = writeln!(page, "| `{method} {path}` | {role} | {tenants} | {bots} |");
    }
    page
}

fn write_path(path: WritePath) -> String {
    let operations = messenger::policies().filter(|operation| operation.content == Content::Carries(path));
    let mut requests = Vec::from_iter(path.commands().map(|command| command.number().to_string()));
    requests.extend(operations.map(|operation| format!("`{}`", operation.name)));
    let rules = path.rules();
    let endings = Vec::from_iter(rules.stopped_by.iter().map(|ending| match ending {
        Ending::Mute => "mute",
        Ending::Closing => "closing",
        Ending::Removal => "removal",
        Ending::Ban => "ban",
        Ending::Block => "block",
    }));
    let endings = if endings.is_empty() {
        "none; it uses no room".to_owned()
    } else {
        endings.join(", ")
    };
    let hook = match rules.hook {
        Hook::Seen => "sees it".to_owned(),
        Hook::NoText => "no text to see".to_owned(),
        Hook::Unseen => "no; see `accounts.allow_unmoderated_messages`".to_owned(),
        Hook::OwnSetting(key) => format!("no; see `{key}`"),
    };
    format!(
        "| {} | {} | {endings} | {hook} |\n",
        rules.name,
        requests.join(", ")
    )
}
