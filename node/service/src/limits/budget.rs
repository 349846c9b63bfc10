//! Enforces the limits on what an account stores, on the sender's node: the size of a message, the daily
//! budget and `limits.stored_bytes_per_account_max`. [`tim_core::budget`] has the rules.

mod count;

use super::daily::{self, DailyBudgets};
use crate::command::{Body, Command};
use crate::draft::Draft;
use crate::error::Error;
use crate::principal::{Principal, Traffic};
use crate::tenants::settings::settings_of;
use count::Counter;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol;
use tim_core::budget::{Charge, Lease, Local, Purpose};
use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::id::AccountId;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{Runtime, clock};
use tim_wire::ErrorCode;
use tim_wire::extension::message::{CALL, KEY_EPOCH};

const KEY: &str = "limits.stored_bytes_per_account_max";
const SIZE_KEY: &str = "limits.message_bytes_max";
const TENANT_KEY: &str = "tenants.list.quotas.stored_bytes_per_account_max";
/// The most accounts whose credit a node keeps.
const ACCOUNTS_MAX: u64 = 200_000;
const CREDIT_LIFETIME: Duration = Duration::from_hours(1);
/// The most counts that one request waits for. The account's other requests can take the space that a count
/// finds.
const COUNTS_MAX: usize = 3;
/// An estimate of a notice without its text.
const NOTICE_BYTES: usize = 256;
/// A signal that ends a call is smaller, even with a new session key.
const SIGNAL_BYTES_MAX: usize = 4 << 10;

/// An account's use of its budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StorageUsage {
    /// The result of the last count.
    pub bytes: u64,
    /// The account's limit, or 0 if it has none.
    pub limit: u64,
    /// False if a newer count is still running, or has failed.
    pub is_current: bool,
}

/// What [`Budgets::admit_command`] has found out for [`Budgets::admit`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Prepaid {
    bytes: u64,
    removes_reaction: bool,
    may_end_call: bool,
}

/// This node's part of the accounts' budgets. Without a limit, admission does nothing.
#[derive(Debug)]
pub struct Budgets {
    runtime: Arc<Runtime>,
    /// Whether the cluster or any tenant has a lifetime budget.
    is_limited: bool,
    accounts: ExpiringCache<AccountId, Arc<Mutex<Local>>>,
    counter: Arc<Counter>,
    daily: DailyBudgets,
}

fn is_empty(Body(message): &Body) -> bool {
    message.data_string.as_ref().is_none_or(String::is_empty) && message.data_binary.is_none()
}

/// Returns whether a direct message declines, cancels or hangs up a call. Any encrypted application message
/// may.
fn may_end_call(operation: Operation, Body(message): &Body) -> bool {
    let Some(extend) = &message.extend else {
        return false;
    };
    let has_type = |wanted: &str| {
        let signal = extend.get(CALL).filter(|signal| signal.len() <= SIGNAL_BYTES_MAX);
        let signal = signal.and_then(|signal| serde_json::from_str::<serde_json::Value>(signal).ok());
        signal.is_some_and(|signal| signal["type"] == wanted)
    };
    match operation {
        Operation::Application => extend.contains_key(KEY_EPOCH) || has_type("end"),
        Operation::Edit(_) => has_type("record"),
        _ => false,
    }
}

impl Budgets {
    pub(crate) fn new(runtime: Arc<Runtime>) -> Self {
        let mut tenants = runtime.config.tenants.list.iter();
        let is_limited = runtime.config.limits.stored_bytes_per_account_max != 0
            || tenants.any(|entry| entry.quotas.stored_bytes_per_account_max.is_some());
        Self {
            is_limited,
            accounts: ExpiringCache::new(ACCOUNTS_MAX, CREDIT_LIFETIME),
            counter: Arc::new(Counter::new(Arc::clone(&runtime))),
            daily: DailyBudgets::new(runtime.config.limits.stored_bytes_per_account_per_day),
            runtime,
        }
    }

    /// Counts an account's data, unless this node has just done so. It also works without a limit.
    #[crate::boxed]
    pub async fn usage(&self, account: &AccountId) -> Result<StorageUsage, Error> {
        let local = self.local(account);
        let is_fresh = local.lock().is_fresh(clock::now());
        let is_current = is_fresh || self.counter.run(account, &local).await;
        let bytes = self.runtime.databases.storage_usage(account).await?.counted();
        let (_, limit) = self.limit_of(account).await?;
        Ok(StorageUsage {
            bytes,
            limit,
            is_current,
        })
    }

    /// Charges a command that writes to conversation lists before it has a draft, so that a refused one
    /// stores nothing.
    pub(crate) async fn admit_command(&self, from: &Principal, command: &Command) -> Result<Prepaid, Error> {
        let mut prepaid = Prepaid::default();
        let sender = &from.account;
        if !self.applies_to(sender) {
            return Ok(prepaid);
        }
        let (operation, text) = match command {
            Command::Roster { operation, text, .. } => (*operation, text),
            Command::Membership { operation, text, .. } => (Operation::Room(*operation), text),
            Command::CreateRoom { topic, .. } => (Operation::Room(RoomOperation::Create), topic),
            Command::SendDirect {
                operation: Operation::React(_),
                body,
                ..
            }
            | Command::SendToRoom {
                operation: RoomOperation::React(_),
                body,
                ..
            } => {
                prepaid.removes_reaction = is_empty(body);
                return Ok(prepaid);
            }
            Command::SendDirect { operation, body, .. } => {
                prepaid.may_end_call = may_end_call(*operation, body);
                return Ok(prepaid);
            }
            _ => return Ok(prepaid),
        };
        let charge = Charge::new(operation, NOTICE_BYTES + text.len());
        self.pay((sender, from.traffic()), charge, None).await?;
        prepaid.bytes = charge.bytes;
        Ok(prepaid)
    }

    /// Refuses a user's message that exceeds `limits.message_bytes_max`.
    pub(crate) fn check_size(&self, from: &Principal, draft: &Draft) -> Result<(), Error> {
        let limit = self.runtime.config.limits.message_bytes_max as usize;
        let bytes = draft.submission.body.len();
        if limit == 0 || bytes <= limit || draft.traffic == Traffic::Backend || from.is_streaming {
            return Ok(());
        }
        self.runtime.metrics.limit_reached(SIZE_KEY);
        let detail = format!(
            "the message is {bytes} bytes, and {SIZE_KEY} is {limit}: split it, or send it as an attachment"
        );
        Err(Error::refused(
            ErrorCode::Parameters,
            &protocol::MESSAGE_TOO_LARGE,
            detail,
        ))
    }

    /// Charges a submission to its sender. The future is ready at once while the node has credit for the
    /// account.
    pub(crate) async fn admit(&self, draft: &Draft, prepaid: Prepaid) -> Result<(), Error> {
        let submission = &draft.submission;
        if !self.applies_to(&submission.sender) {
            return Ok(());
        }
        let mut charge = Charge::of(submission);
        charge.bytes = charge.bytes.saturating_sub(prepaid.bytes);
        if prepaid.removes_reaction || (prepaid.may_end_call && submission.body.len() <= SIGNAL_BYTES_MAX) {
            charge.purpose = Purpose::Protection;
        }
        self.pay((&submission.sender, draft.traffic), charge, Some(submission))
            .await
    }

    /// Charges a new key epoch in each of an account's conversations. Once its keys are stored, none of them
    /// may be refused.
    #[crate::boxed]
    pub(crate) async fn admit_rekey(&self, account: &AccountId) -> Result<(), Error> {
        if !self.applies_to(account) {
            return Ok(());
        }
        let mut charge = Charge::new(Operation::Rekey, 0);
        charge.bytes *= self.runtime.databases.listed(account).await?.len() as u64;
        self.pay((account, Traffic::User), charge, None).await
    }

    fn applies_to(&self, account: &AccountId) -> bool {
        (self.is_limited || self.daily.is_limited()) && !account.is_reserved()
    }

    /// Returns an account's limit with its key.
    async fn limit_of(&self, account: &AccountId) -> Result<(&'static str, u64), Error> {
        let settings = settings_of(&self.runtime, account).await?;
        let own = settings.and_then(|settings| settings.quotas.stored_bytes_per_account_max);
        let cluster = self.runtime.config.limits.stored_bytes_per_account_max;
        Ok(own.map_or((KEY, cluster), |own| (TENANT_KEY, own)))
    }

    fn local(&self, account: &AccountId) -> Arc<Mutex<Local>> {
        self.accounts.get_with(account.clone(), Arc::default)
    }

    async fn pay(
        &self,
        (account, traffic): (&AccountId, Traffic),
        charge: Charge,
        submission: Option<&Submission>,
    ) -> Result<(), Error> {
        let is_metered = match traffic {
            Traffic::User => true,
            Traffic::Benchmark => !self.runtime.config.trusts_local_clients(),
            Traffic::Backend => false,
        };
        if is_metered && let Err(refusal) = self.daily.pay(account, charge, clock::now()) {
            return self.refuse_unless_stored(refusal, submission).await;
        }
        if !self.is_limited {
            return Ok(());
        }
        let limit = self.limit_of(account).await?;
        if limit.1 == 0 {
            return Ok(());
        }
        let local = self.local(account);
        if charge.purpose == Purpose::Removal {
            local.lock().note_erasure();
            return Ok(());
        }
        let is_paid = local.lock().spend(charge.bytes);
        if is_paid {
            Ok(())
        } else {
            self.lease(account, &local, (charge, limit), submission).await
        }
    }

    /// The retry of a stored message needs no budget, and must get its echo.
    #[crate::boxed]
    async fn refuse_unless_stored(
        &self,
        refusal: Error,
        submission: Option<&Submission>,
    ) -> Result<(), Error> {
        if let Some(submission) = submission
            && self.runtime.databases.repeated_entry(submission).await?.is_some()
        {
            return Ok(());
        }
        self.runtime.metrics.limit_reached(daily::KEY);
        Err(refusal)
    }

    #[crate::boxed]
    async fn lease(
        &self,
        account: &AccountId,
        local: &Arc<Mutex<Local>>,
        (charge, (key, limit)): (Charge, (&'static str, u64)),
        submission: Option<&Submission>,
    ) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let mut counts = 0;
        loop {
            let is_fresh = local.lock().is_fresh(clock::now());
            let used = match databases.lease_storage(account, charge, limit).await? {
                Lease::Granted { credit, needs_count } => {
                    local.lock().keep(credit);
                    if needs_count {
                        self.counter.start(account, local);
                    }
                    return Ok(());
                }
                Lease::Full { used } => Some(used),
                Lease::Uncertain => None,
            };
            if let Some(submission) = submission
                && databases.repeated_entry(submission).await?.is_some()
            {
                return Ok(());
            }
            let is_certain = used.is_some() && is_fresh;
            if is_certain || counts == COUNTS_MAX || !self.counter.run(account, local).await {
                return Err(self.refusal(used, charge, (key, limit)));
            }
            counts += 1;
        }
    }

    fn refusal(&self, used: Option<u64>, charge: Charge, (key, limit): (&'static str, u64)) -> Error {
        let Some(used) = used else {
            let detail = format!("the account's data is being counted for {key}: try again in a few seconds");
            return Error::Unavailable(&protocol::USAGE_BEING_COUNTED, detail);
        };
        self.runtime.metrics.limit_reached(key);
        let detail = format!(
            "this needs {} bytes and the account uses {used} of {limit} ({key}): delete some of your messages for everyone, \
             or ask an administrator to raise the limit",
            charge.bytes
        );
        Error::refused(ErrorCode::OverEntry, &protocol::STORAGE_BUDGET_USED, detail)
    }
}
