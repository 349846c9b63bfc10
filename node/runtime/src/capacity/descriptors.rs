//! Divides the limit of open files among everything that holds descriptors.

use tim_cluster::links::HANDSHAKES_MAX as PEER_HANDSHAKES_MAX;
use tim_config::NodeConfig;

/// Listeners, the runtime, the Raft log, key files, DNS, Redis and telemetry.
const BASE_RESERVE: u32 = 64;
/// The least reserve per database. SQLite has several files for each of its five connections.
const DATABASE_RESERVE: u32 = 20;
/// The reserve for peers, webhooks, backups and databases that are added later is this fraction of the limit.
const GROWTH_DIVISOR: u32 = 32;
/// Under a limit that leaves less than this for the listeners, the reserve shrinks instead.
const AVAILABLE_MIN: u32 = 96;
const ADMIN_SOCKETS_MIN: u32 = 24;
/// The client sockets that sessions cannot take, so that a full node still serves HTTP and sends its
/// refusals.
const SPARE_SOCKETS_MIN: u32 = 16;
const SPARE_SOCKETS_MAX: u32 = 1_000;

/// The limits of one HTTP listener.
#[derive(Debug, Clone, Copy)]
pub struct PortBudget {
    /// Sockets in any state, from `accept` to `close`.
    pub sockets: u32,
    /// Clients' WebSocket connections.
    pub connections: u32,
    /// Whether `connections` is less than configured.
    pub is_lowered: bool,
    /// Sockets without a login, including TLS handshakes and HTTP.
    pub unauthenticated: u32,
    /// Of those, how many may be exempt from eviction at once.
    pub busy: u32,
}

/// The limits on connections with other clusters or data centres.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BorderBudget {
    /// TLS handshakes under way. Further connections wait in the listen queue.
    pub handshakes: u32,
    pub inbound: u32,
    pub outbound: u32,
    pub directory_inbound: u32,
    pub directory_outbound: u32,
}

impl BorderBudget {
    const AMPLE: Self = Self {
        handshakes: 256,
        inbound: 1_024,
        outbound: 1_024,
        directory_inbound: 256,
        directory_outbound: 512,
    };
}

#[derive(Debug, Clone)]
pub struct DescriptorBudget {
    pub open_files: u32,
    pub client: PortBudget,
    pub admin: PortBudget,
    pub border: BorderBudget,
    /// The limits that did not fit, with their new values.
    pub lowered: Vec<(&'static str, u32)>,
}

/// A feature's limit: its name, its value, and the descriptors for each unit, which are 0 if the feature is
/// off.
type FeatureLimit<'a> = (&'static str, &'a mut u32, u32);

impl DescriptorBudget {
    /// Divides `open_files`, and lowers the limits in `config` that do not fit.
    pub fn fit(config: &mut NodeConfig, open_files: u32) -> Self {
        let mut lowered = Vec::new();
        let mut lower = |name, value: &mut u32, most: u32| {
            if *value > most {
                *value = most;
                lowered.push((name, most));
            }
        };
        let available = open_files
            .saturating_sub(reserve(config, open_files))
            .max(AVAILABLE_MIN);
        let admin = (available / 16).max(ADMIN_SOCKETS_MIN);
        let configured = config.limits.connections_max;
        let for_clients = configured.saturating_add(config.limits.unauthenticated_max);
        let for_features = (available - admin).saturating_sub(for_clients).max(available / 8);

        let mut border = BorderBudget::AMPLE;
        let mut features = feature_limits(config, &mut border);
        let wanted = total(&features);
        for (name, value, _) in &mut features {
            let share = u64::from(**value) * u64::from(for_features) / wanted.max(1);
            lower(*name, value, u32::try_from(share).unwrap_or(u32::MAX).max(1));
        }
        let sockets = (available - admin).saturating_sub(total(&features) as u32);
        if config.admin.tim_2_1_websocket {
            lower(
                "admin.websockets_max",
                &mut config.admin.websockets_max,
                admin / 4,
            );
        }

        let limits = &mut config.limits;
        if sockets < for_clients {
            let spare = (sockets / 8).clamp(SPARE_SOCKETS_MIN, SPARE_SOCKETS_MAX);
            // Otherwise idle WebSockets without a login could take every connection.
            lower(
                "limits.unauthenticated_max",
                &mut limits.unauthenticated_max,
                sockets / 4,
            );
            lower(
                "limits.connections_max",
                &mut limits.connections_max,
                sockets.saturating_sub(spare),
            );
        }
        // The most important one comes first.
        lowered.reverse();
        Self {
            open_files,
            client: PortBudget {
                sockets,
                connections: limits.connections_max,
                is_lowered: limits.connections_max < configured,
                unauthenticated: limits.unauthenticated_max,
                busy: limits.unauthenticated_max,
            },
            admin: PortBudget {
                sockets: admin,
                connections: 0,
                is_lowered: false,
                unauthenticated: admin,
                // A probe always finds a connection to evict.
                busy: admin / 2,
            },
            border,
            lowered,
        }
    }
}

/// Returns the descriptors that the node keeps for itself.
fn reserve(config: &NodeConfig, open_files: u32) -> u32 {
    let per_database = config.storage.connections_per_node(1).max(DATABASE_RESERVE);
    per_database
        .saturating_mul(config.storage.databases.len() as u32)
        .saturating_add(config.accounts.database.connections_max)
        .saturating_add(BASE_RESERVE + PEER_HANDSHAKES_MAX as u32 + open_files / GROWTH_DIVISOR)
}

/// Lists the other descriptors that outside parties can make the node open. A transfer holds a file or a
/// connection to S3 besides its client's socket.
fn feature_limits<'a>(config: &'a mut NodeConfig, border: &'a mut BorderBudget) -> Vec<FeatureLimit<'a>> {
    let files = u32::from(config.attachments.is_enabled());
    let federation = u32::from(config.federation.is_enabled());
    let links = federation.max(config.data_center.is_enabled().into());
    let push = &mut config.push;
    let api = &mut config.listeners.server_api;
    let providers = [
        push.web.is_enabled(),
        push.apns.is_enabled(),
        push.fcm.is_enabled(),
    ];
    let providers = providers.into_iter().map(u32::from).sum();
    let callback = &mut config.accounts.callback;
    let hook = &mut config.send_hook;
    let callbacks = u32::from(!callback.url.is_empty());
    let hooks = u32::from(!hook.url.is_empty());
    let mut all = vec![
        (
            "outbound directory links",
            &mut border.directory_outbound,
            federation,
        ),
        (
            "inbound directory links",
            &mut border.directory_inbound,
            federation,
        ),
        ("outbound border links", &mut border.outbound, federation),
        ("inbound border links", &mut border.inbound, links),
        ("border handshakes", &mut border.handshakes, links),
        (
            "listeners.server_api.connections_max",
            &mut api.connections_max,
            api.enabled.into(),
        ),
        (
            "accounts.callback.requests_max",
            &mut callback.requests_max,
            callbacks,
        ),
        ("send_hook.requests_max", &mut hook.requests_max, hooks),
        ("push.requests_max", &mut push.requests_max, providers),
        (
            "attachments.uploads_max",
            &mut config.attachments.uploads_max,
            2 * files,
        ),
        (
            "attachments.downloads_max",
            &mut config.attachments.downloads_max,
            files,
        ),
    ];
    all.retain(|(_, _, each)| *each > 0);
    all
}

fn total(limits: &[FeatureLimit<'_>]) -> u64 {
    limits
        .iter()
        .map(|(_, value, each)| u64::from(**value) * u64::from(*each))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_features() -> NodeConfig {
        let mut config = NodeConfig::default();
        config.storage.databases = vec!["d0".to_owned(), "d1".to_owned()];
        config.attachments.directory = "files".into();
        config.federation.network = "net".to_owned();
        config.listeners.server_api.enabled = true;
        config.admin.tim_2_1_websocket = true;
        config.send_hook.url = "https://hook.test".to_owned();
        config.accounts.callback.url = "https://login.test".to_owned();
        config
    }

    #[test]
    fn ample_limit_changes_nothing() {
        for open_files in [131_072, 524_288, u32::MAX] {
            let mut config = with_features();
            let budget = DescriptorBudget::fit(&mut config, open_files);
            assert_eq!(budget.lowered, []);
            assert_eq!((config, budget.border), (with_features(), BorderBudget::AMPLE));
            assert!(budget.client.connections == 100_000 && !budget.client.is_lowered);
        }
    }

    #[test]
    fn all_shares_together_leave_the_reserve_and_none_is_empty() {
        for open_files in (0..2_000).chain((2_000..140_000).step_by(499)) {
            let mut config = with_features();
            let mut budget = DescriptorBudget::fit(&mut config, open_files);
            let client = budget.client;
            let admin = budget.admin;
            let features = feature_limits(&mut config, &mut budget.border);
            assert!(features.iter().all(|(_, value, _)| **value > 0));
            let used = total(&features) as u32 + client.sockets + admin.sockets;
            let allowed = open_files.saturating_sub(reserve(&config, open_files));
            assert!(used <= allowed.max(AVAILABLE_MIN), "{budget:?}");
            assert!(
                client.connections + SPARE_SOCKETS_MIN <= client.sockets,
                "{budget:?}"
            );
            assert!(
                (1..client.connections / 2).contains(&client.unauthenticated),
                "{budget:?}"
            );
            assert!(
                admin.busy + config.admin.websockets_max < admin.sockets,
                "{budget:?}"
            );
        }
    }

    #[test]
    fn only_limits_that_do_not_fit_are_lowered() {
        let mut config = NodeConfig::default();
        config.storage.databases = vec!["d0".to_owned()];
        let budget = DescriptorBudget::fit(&mut config.clone(), 1_024);
        assert_eq!(
            budget.lowered,
            [
                ("limits.connections_max", 686),
                ("limits.unauthenticated_max", 196)
            ]
        );
        config.limits.connections_max = 500;
        config.limits.unauthenticated_max = 250;
        assert_eq!(DescriptorBudget::fit(&mut config, 1_024).lowered, []);
    }
}
