//! `docs/reference/access.md` from the declarations of operations and admin routes.

use super::page_head;
use std::fmt::Write as _;
use tim_node_admin::{Bots, Tenants};
use tim_node_service::messenger;
use tim_node_service::policy::{self, Fetch, Ordering, Route};

const LEAD: &str = "These tables show which credentials reach each operation and admin route. \
    A user's [permissions](permissions.md) apply on top.";

const OPERATIONS: &str = "## Operations of command 98

A *fetch* is a read without a session. In a session, later frames wait for an *exclusive* operation. Messages and confirmations
do not wait for a *background* one, and an *immediate* one does not wait for background operations.

| Operation | Connection | Bots | Ordering |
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
