//! Single sign-on through OpenID Connect. See `docs/design/sign-on.md`.
//!
//! The node exchanges the provider's code for a device credential of its own, and keeps the refresh token to
//! ask the provider whether the user may stay.

mod attestation;
mod audit;
mod begin;
mod claims;
mod client;
mod console;
mod deactivation;
mod discovery;
mod failure;
mod finish;
mod flow;
mod inquiry;
mod links;
mod logout;
mod owners;
mod provider;
mod providers;
mod recheck;
mod watch;

use super::callback::Callback;
use super::credentials::Credentials;
use super::device_lists::{log_out_removed, remove_derived};
use super::devices::Notice;
use super::endings::Endings;
use super::grants::Grants;
use super::profiles::Profiles;
use super::records::Records;
use super::replication::Replication;
use super::requester::LoginLimits;
use super::users::Users;
use super::verification::PasswordVerifier;
use crate::error::Error;
pub use begin::{Begin, Begun};
pub use console::{Administrator, CONSOLE_TOKEN_PREFIX, ConsoleOffer, console_tenant};
pub use deactivation::check_offline_users;
pub use failure::{Failure, Kind};
pub use finish::{Finish, Finished};
pub use links::Links;
pub use logout::{End, Ended};
pub(super) use owners::is_reassignable;
pub use providers::Providers;
use std::collections::BTreeSet;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::device::DeviceList;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_store::AccountPosition;
use tim_store::account_index::{self, Indexed};
use tim_telemetry::{Span, attribute, names};
pub use watch::follow;
pub(super) use watch::{SignedOn, Watch};

const PAGE_ACCOUNTS: usize = 256;

/// Begins, checks and ends sign-ons.
#[derive(Debug)]
pub struct SignOn {
    pub(super) runtime: Arc<Runtime>,
    pub(super) users: Arc<Users>,
    pub(super) grants: Arc<Grants>,
    pub(super) limits: Arc<LoginLimits>,
    pub(super) profiles: Arc<Profiles>,
    pub(super) endings: Arc<Endings>,
    pub(super) replication: Arc<Replication>,
    pub(super) records: Arc<Records>,
    pub(super) callback: Arc<Callback>,
    pub(super) passwords: Arc<PasswordVerifier>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) providers: Arc<Providers>,
    pub(super) links: Arc<Links>,
    /// This node's sessions that depend on a provider.
    pub(super) watch: Watch,
}

/// Runs a step with its span and its counter.
async fn observed<T>(
    runtime: &Runtime,
    step: &'static str,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let mut span = Span::root(&names::SIGN_ON, tim_telemetry::Kind::Internal);
    span.set(attribute(&names::SIGN_ON_STEP, step));
    let result = work.await;
    let error_type = result.as_ref().err().map(|failure| failure.kind.name());
    if let Some(error_type) = error_type {
        span.fail(error_type);
    }
    runtime.metrics.sign_on_step(step, error_type);
    result
}

/// Reads the next page of people with their devices. After the last one, `position` is the default again.
#[crate::boxed]
async fn device_lists_of_people(
    runtime: &Runtime,
    tenant: Option<&Tenant>,
    position: &mut AccountPosition,
) -> Result<Vec<(AccountId, DeviceList)>, Report> {
    let databases = &runtime.databases;
    let rows = databases
        .indexed(account_index::Kind::People, tenant, *position, PAGE_ACCOUNTS)
        .await?;
    let ids: Vec<AccountId> = rows.iter().filter_map(Indexed::account).cloned().collect();
    let lists = databases.device_lists(&ids).await?;
    *position = rows
        .get(PAGE_ACCOUNTS - 1)
        .map(|last| last.position)
        .unwrap_or_default();
    Ok(ids.into_iter().zip(lists).collect())
}

/// Applies a change that removes devices, and logs them out. Returns whether there were any.
#[crate::boxed]
async fn remove_signed_on(
    runtime: &Runtime,
    account: &AccountId,
    change: &(dyn Fn(&mut DeviceList) -> Vec<DeviceClass> + Send + Sync),
) -> Result<bool, Error> {
    let change = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| change(list);
    let databases = &runtime.databases;
    let removed = databases
        .change_devices(account, &change)
        .await?
        .unwrap_or_default();
    if removed.is_empty() {
        return Ok(false);
    }
    log_out_removed(runtime, account, &removed, Notice::LoggedOut).await;
    // The checks of the address's sessions and of its standby make up for a failure.
    if let Err(report) = remove_derived(runtime, account).await {
        tracing::debug!(%report, "cannot remove the devices of an account's address");
    }
    Ok(true)
}
