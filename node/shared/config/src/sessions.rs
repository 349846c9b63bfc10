//! Client sessions.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[sessions]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Sessions {
    /// Time allowed for a new connection to log in, in milliseconds.
    pub login_timeout_millis: u64,
    /// Time without a ping after which a client is disconnected, in seconds.
    pub ping_timeout_seconds: u64,
    /// Time to wait for a delivery confirmation before resending, in milliseconds.
    pub confirm_timeout_millis: u64,
    /// Delivery attempts before a session is considered unresponsive.
    pub confirm_attempts: u32,
    /// Maximum unconfirmed deliveries per session. The window starts at 16 and grows as the client confirms.
    pub unconfirmed_max: u32,
    /// Time after login for a client to request offline messages before the node pushes them, in
    /// milliseconds.
    pub offline_grace_millis: u64,
    /// Number of offline messages per batch.
    pub offline_batch_messages: u32,
    /// Interval between checks of each session for undelivered messages, in seconds. A check resumes delivery
    /// to a client that had stopped confirming.
    pub undelivered_check_seconds: u64,
    /// Login token lifetime, in seconds.
    pub token_lifetime_seconds: u64,
    /// Maximum time after a lost connection or node in which the same device can log in again with its used
    /// token, in seconds. At least two thirds of this time are available. 0 makes tokens strictly single-use.
    pub token_resume_seconds: u64,
    /// Time after a token's first login at which it stops resuming sessions, in seconds. An open session
    /// continues.
    pub token_resume_max_age_seconds: u64,
    /// Maximum sessions per account across the cluster. At the limit, the oldest session is evicted and its
    /// client is instructed not to reconnect.
    pub per_account_max: u32,
    /// Maximum sessions per account and device class (`termtyp`). Enforced like `per_account_max`. A named
    /// device counts as a class of its own.
    pub per_device_class_max: u32,
    /// Period after an account's previous login during which sessions that respond to a ping cannot be
    /// evicted, in seconds. A login over the session limits then fails with 4111. 0 always allows eviction.
    pub login_interval_seconds: u64,
    /// When a recent session blocks a new login, its client is pinged and must respond within this time or is
    /// disconnected, in milliseconds. The login waits 1.5 s, so with longer values it gets 4111 and has to
    /// retry. The session's node gets half this time to respond, and at least 500 ms.
    pub login_probe_timeout_millis: u32,
    /// Scope of delivery cursors. With `per_device_class`, each device class (`termtyp`) and each named
    /// device receives every message. With `per_device`, clients that do not name their device are told apart
    /// by `termtyp` and `resource`. With `per_account`, a message confirmed by one
    /// device is not redelivered to any other, as in upstream tim.
    pub cursors: Cursors,
    /// Groups of device classes that share a cursor, such as `[[1, 2], [3, 4]]`. Unlisted classes each have
    /// their own. Must be identical on all nodes.
    pub shared_cursors: Vec<Vec<i8>>,
    /// Command numbers to disable, from 14, 15, 17, 19, 21, 22, 41, 42 and 90 to 98. Disabled commands fail
    /// with 4107.
    pub commands_off: Vec<u8>,
    /// Notifies an account's friends when its last session ends (the inverse of `presence_offline_block` in
    /// upstream tim).
    pub offline_notices: bool,
    /// Time without a published frame after which a virtual room is deleted, in seconds.
    pub virtual_room_idle_seconds: u64,
}

/// Scope of delivery cursors.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Cursors {
    /// Each class of devices.
    #[default]
    PerDeviceClass,
    /// The account as a whole.
    PerAccount,
    /// Each device, identified by its `termtyp` and `resource` unless it names itself.
    PerDevice,
}

/// All commands except confirmation, ping and login, which every session needs.
const COMMANDS_THAT_MAY_BE_OFF: [u8; 17] =
    [14, 15, 17, 19, 21, 22, 41, 42, 90, 91, 92, 93, 94, 95, 96, 97, 98];

impl Default for Sessions {
    fn default() -> Self {
        Self {
            login_timeout_millis: 5_000,
            ping_timeout_seconds: 600,
            confirm_timeout_millis: 10_000,
            confirm_attempts: 3,
            unconfirmed_max: 256,
            offline_grace_millis: 3_000,
            offline_batch_messages: 10,
            undelivered_check_seconds: 60,
            token_lifetime_seconds: 10,
            token_resume_seconds: 300,
            token_resume_max_age_seconds: 86_400,
            per_account_max: 10,
            per_device_class_max: 10,
            login_interval_seconds: 10,
            login_probe_timeout_millis: 1_000,
            cursors: Cursors::default(),
            shared_cursors: Vec::new(),
            commands_off: Vec::new(),
            offline_notices: true,
            virtual_room_idle_seconds: 300,
        }
    }
}

impl Sessions {
    fn validate_cursors(&self) -> Result<(), LoadError> {
        let invalid = |valid| {
            let sets = format!("{:?}", self.shared_cursors);
            Err(LoadError::invalid("sessions.shared_cursors", &sets, valid))
        };
        if self.cursors == Cursors::PerAccount && !self.shared_cursors.is_empty() {
            return invalid("[] while sessions.cursors is \"per_account\"");
        }
        if self.cursors == Cursors::PerDevice && !self.shared_cursors.is_empty() {
            return invalid("[] while sessions.cursors is \"per_device\"");
        }
        let mut classes: Vec<i8> = self.shared_cursors.iter().flatten().copied().collect();
        let count = classes.len();
        classes.sort_unstable();
        classes.dedup();
        if classes.len() != count || self.shared_cursors.iter().any(|set| set.len() < 2) {
            return invalid("non-overlapping sets of two or more device classes");
        }
        Ok(())
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        self.validate_cursors()?;
        LoadError::in_range(
            "sessions.login_timeout_millis",
            self.login_timeout_millis,
            100..=600_000,
        )?;
        LoadError::in_range(
            "sessions.ping_timeout_seconds",
            self.ping_timeout_seconds,
            10..=86_400,
        )?;
        LoadError::in_range(
            "sessions.confirm_timeout_millis",
            self.confirm_timeout_millis,
            100..=600_000,
        )?;
        LoadError::in_range(
            "sessions.confirm_attempts",
            u64::from(self.confirm_attempts),
            1..=100,
        )?;
        LoadError::in_range(
            "sessions.unconfirmed_max",
            u64::from(self.unconfirmed_max),
            1..=100_000,
        )?;
        LoadError::in_range(
            "sessions.offline_grace_millis",
            self.offline_grace_millis,
            0..=600_000,
        )?;
        LoadError::in_range(
            "sessions.offline_batch_messages",
            u64::from(self.offline_batch_messages),
            1..=1_000,
        )?;
        LoadError::in_range(
            "sessions.undelivered_check_seconds",
            self.undelivered_check_seconds,
            1..=90,
        )?;
        LoadError::in_range(
            "sessions.virtual_room_idle_seconds",
            self.virtual_room_idle_seconds,
            1..=86_400,
        )?;
        self.validate_tokens()?;
        self.validate_devices()?;
        self.validate_commands()
    }

    fn validate_tokens(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "sessions.token_lifetime_seconds",
            self.token_lifetime_seconds,
            1..=86_400,
        )?;
        LoadError::in_range(
            "sessions.token_resume_seconds",
            self.token_resume_seconds,
            0..=86_400,
        )?;
        LoadError::in_range(
            "sessions.token_resume_max_age_seconds",
            self.token_resume_max_age_seconds,
            1..=2_592_000,
        )
    }

    fn validate_devices(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "sessions.per_account_max",
            u64::from(self.per_account_max),
            1..=1_000,
        )?;
        LoadError::in_range(
            "sessions.per_device_class_max",
            u64::from(self.per_device_class_max),
            1..=1_000,
        )?;
        LoadError::in_range(
            "sessions.login_probe_timeout_millis",
            u64::from(self.login_probe_timeout_millis),
            100..=60_000,
        )?;
        LoadError::in_range(
            "sessions.login_interval_seconds",
            self.login_interval_seconds,
            0..=3_600,
        )
    }

    fn validate_commands(&self) -> Result<(), LoadError> {
        match self
            .commands_off
            .iter()
            .find(|number| !COMMANDS_THAT_MAY_BE_OFF.contains(number))
        {
            None => Ok(()),
            Some(number) => Err(LoadError::invalid(
                "sessions.commands_off",
                &number.to_string(),
                "14, 15, 17, 19, 21, 22, 41, 42, 90 to 98",
            )),
        }
    }
}
