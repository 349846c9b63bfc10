//! Class N: nodes and the trust between them.

use crate::cause::causes;

causes! {
    ADDRESS_IN_USE = "TIM-N101" {
        name: "address_in_use",
        reason: "AddressInUse",
        what: "A listener port is already in use.",
        why: "Another process is listening on it.",
        meaning: "The node does not start. No data is lost.",
        remedy: "stop the other process, or set a different port in listeners",
        severity: Retried,
    }

    WRONG_CLUSTER_SECRET = "TIM-N102" {
        name: "wrong_cluster_secret",
        reason: "WrongClusterSecret",
        what: "A node was rejected because its cluster secret does not match.",
        why: "Its key ring is outdated or belongs to another cluster.",
        meaning: "It serves no clients until this is fixed. Other nodes are unaffected.",
        remedy: "install this cluster's key ring on the node",
        severity: Stays,
    }

    WRONG_CLUSTER = "TIM-N103" {
        name: "wrong_cluster",
        reason: "WrongCluster",
        what: "A process from another cluster tried to connect.",
        why: "Its certificate or clusterId identifies a different cluster.",
        meaning: "It cannot read or change any data.",
        remedy: "check the addresses and clusterId of both clusters",
        severity: Stays,
    }

    NODE_UNREACHABLE = "TIM-N104" {
        name: "node_unreachable",
        reason: "NodeUnreachable",
        what: "A node is not responding.",
        why: "It is stopped, overloaded or unreachable.",
        meaning: "Its clients reconnect to the remaining nodes, which continue to serve.",
        remedy: "check the log of the affected node",
        severity: Retried,
    }

    UNSUPPORTED_VERSION = "TIM-N105" {
        name: "unsupported_peer_version",
        reason: "UnsupportedPeerVersion",
        what: "Two nodes have no protocol version in common.",
        why: "One of them is too old for the cluster's feature level.",
        meaning: "The older node cannot join the cluster. The other nodes keep working.",
        remedy: "upgrade the older node to the version that the rest of the cluster runs",
        severity: Stays,
    }

    CERTIFICATE_EXPIRED = "TIM-N108" {
        name: "certificate_expired",
        reason: "CertificateExpired",
        what: "A peer certificate has expired.",
        why: "Renewal failed, or the system clock is wrong.",
        meaning: "Existing peer connections stay open; new ones fail.",
        remedy: "check certificate renewal and the system clock",
        severity: Stays,
    }

    CERTIFICATE_UNREADABLE = "TIM-N109" {
        name: "certificate_unreadable",
        reason: "CertificateUnreadable",
        what: "A peer certificate or key cannot be loaded.",
        why: "The file is missing or corrupt, or the key does not match the certificate.",
        meaning: "The node keeps using the last valid pair. Without one, it does not start.",
        remedy: "restore the Secret that holds the node certificates",
        severity: Retried,
    }

    CLOCK_JUMP = "TIM-N110" {
        name: "clock_jump",
        reason: "ClockJump",
        what: "A node's system clock jumped.",
        why: "The clock was adjusted, or the machine was suspended.",
        meaning: "The node ignores a jump of more than an hour for 10 minutes, and for as long as a database server's clock contradicts it. Replicated conversations ignore a jump of more than a minute until a peer confirms it. No data is lost.",
        remedy: "synchronise the clocks of the nodes and the database servers with NTP",
        severity: Retried,
    }

    NO_LEADER = "TIM-N111" {
        name: "no_control_leader",
        reason: "NoControlLeader",
        what: "The control group (Raft) has no leader.",
        why: "An election has not finished, or a majority of its voters is unreachable.",
        meaning: "Messaging continues. Partition map changes wait until a leader is elected.",
        remedy: "run tim status, which shows whether the quorum is lost and what to do",
        severity: Retried,
    }

    DRAINING = "TIM-N112" {
        name: "node_draining",
        reason: "NodeDraining",
        what: "A node is draining.",
        why: "It received a drain or shutdown request.",
        meaning: "Its clients are moving to other nodes.",
        remedy: "wait for the drain to finish",
        severity: Retried,
    }

    OVERLOADED = "TIM-N113" {
        name: "node_overloaded",
        reason: "NodeOverloaded",
        what: "A node has reached a capacity limit.",
        why: "A queue is full, or the connection limit has been reached.",
        meaning: "New requests are rejected with an error. Accepted requests are not lost.",
        remedy: "add replicas, or raise the limit named in the message",
        severity: Retried,
    }

    KEY_RING_UNREADABLE = "TIM-N114" {
        name: "key_ring_unreadable",
        reason: "KeyRingUnreadable",
        what: "The cluster key ring cannot be loaded.",
        why: "The file is missing or corrupt, or its primary does not match any key.",
        meaning: "The node keeps using the last valid key ring. Without one, it does not start.",
        remedy: "restore the Secret that holds the cluster key ring",
        severity: Retried,
    }

    DECLARED_DEAD = "TIM-N115" {
        name: "declared_dead",
        reason: "DeclaredDead",
        what: "A node stalled or was unreachable long enough to be marked as failed.",
        why: "The process or machine was suspended or starved of CPU, or the network failed.",
        meaning: "The node released its state and rejoined the cluster. Its clients reconnect, and no data is lost.",
        remedy: "check that the node has enough CPU and can reach its peers",
        severity: Retried,
    }

    CONTROL_LOG = "TIM-N116" {
        name: "control_log_unusable",
        reason: "ControlLogUnusable",
        what: "A node cannot read or write its control group (Raft) log.",
        why: "The disk is full or failing, the file is corrupt, or another process has it open.",
        meaning: "Messaging continues. The node takes no part in partition map changes until it is restarted.",
        remedy: "free space on the node's volume and restart the node",
        severity: Stays,
    }

    ADDRESS_NOT_USABLE = "TIM-N120" {
        name: "address_not_usable",
        reason: "AddressNotUsable",
        what: "The node cannot bind a listener address.",
        why: "The address is not local to this machine, or the port requires higher privileges.",
        meaning: "The node does not start until this is fixed. No data is lost.",
        remedy: "correct the address in listeners",
        severity: Stays,
    }

    STARTING = "TIM-N121" {
        name: "node_starting",
        reason: "NodeStarting",
        what: "A node is still starting.",
        why: "It is opening its databases, loading the partition map and discovering its peers.",
        meaning: "It does not accept clients yet. Other nodes are unaffected.",
        remedy: "wait for startup to finish; if it stalls, check the node's other errors",
        severity: Retried,
    }

    WEBHOOK_FAILS = "TIM-N122" {
        name: "webhook_fails",
        reason: "WebhookFails",
        what: "Webhook delivery failed.",
        why: "The endpoint timed out or returned an error, or the signing secret is unreadable.",
        meaning: "Events are queued in the databases, where they use space, and are retried. Beyond webhooks.waiting_max, the oldest are dropped. Messaging continues.",
        remedy: "check the endpoint's log, webhooks.url and webhooks.secret_file",
        severity: Retried,
    }

    ISSUER_KEYS_UNREADABLE = "TIM-N123" {
        name: "issuer_keys_unreadable",
        reason: "IssuerKeysUnreadable",
        what: "The JWT issuer's keys cannot be loaded.",
        why: "The JWKS URL is not responding, or the file is missing or contains no key set.",
        meaning: "Cached keys stay valid for accounts.jwt.keys_max_age_seconds. After that, JWT logins fail.",
        remedy: "check that this node can read accounts.jwt.jwks_url, .jwks_file or .secret_file",
        severity: Retried,
    }

    LOGIN_CALLBACK_FAILS = "TIM-N124" {
        name: "login_callback_fails",
        reason: "LoginCallbackFails",
        what: "The login callback failed.",
        why: "The endpoint is down, timed out or returned an error.",
        meaning: "New logins on this node fail. Existing sessions continue.",
        remedy: "check the log of the service at accounts.callback.url",
        severity: Retried,
    }

    USER_DATABASE_FAILS = "TIM-N125" {
        name: "user_database_fails",
        reason: "UserDatabaseFails",
        what: "The external user database is unavailable or returned an unusable result.",
        why: "It is down or slow, its DSN is wrong, or a statement in accounts.database does not match its schema.",
        meaning: "Logins and permission checks on this node fail. Existing sessions continue.",
        remedy: "run the statements in accounts.database manually as the DSN's user",
        severity: Retried,
    }

    WEBHOOK_BEHIND = "TIM-N126" {
        name: "webhook_behind",
        reason: "WebhookBehind",
        what: "Webhook delivery is falling behind.",
        why: "The endpoint responds slowly or is catching up after a long outage.",
        meaning: "Events are queued in the databases, where they use space. Beyond webhooks.waiting_max, the oldest are dropped. Messaging continues.",
        remedy: "monitor tim.webhook.lag; if it grows, make the endpoint respond before it processes events, raise webhooks.batch_max, or list fewer webhooks.events",
        severity: Retried,
    }

    LISTENER_CERTIFICATE_UNUSABLE = "TIM-N131" {
        name: "listener_certificate_unusable",
        reason: "ListenerCertificateUnusable",
        what: "A listener's TLS certificate cannot be loaded.",
        why: "The file or Secret is missing or corrupt, or the key does not match the certificate.",
        meaning: "The node keeps using the last valid certificate. Without one, it accepts no clients. Corrected files are reloaded automatically.",
        remedy: "install the certificate chain and key at the location named in the message",
        severity: Retried,
    }

    LISTENER_CERTIFICATE_EXPIRED = "TIM-N132" {
        name: "listener_certificate_expired",
        reason: "ListenerCertificateExpired",
        what: "A listener's TLS certificate has expired.",
        why: "It was not renewed, or the system clock is wrong.",
        meaning: "Existing connections stay open. New clients reject the certificate, and a starting node waits for a valid one.",
        remedy: "renew the certificate and check why renewal failed; no restart is needed",
        severity: Stays,
    }

    RECOVERY_REFUSED = "TIM-N133" {
        name: "recovery_refused",
        reason: "RecoveryRefused",
        what: "Recovery of the control group (Raft) was refused.",
        why: "The group still has a quorum, or would have one if its unreachable voters returned.",
        meaning: "Nothing was changed.",
        remedy: "restore the unreachable nodes; if they are permanently lost, run tim recover CLUSTER --force",
        severity: Stays,
    }

    RECOVERY_FAILED = "TIM-N134" {
        name: "recovery_failed",
        reason: "RecoveryFailed",
        what: "Recovery of the control group (Raft) did not finish.",
        why: "A database or the node's volume failed, or another recovery ran at the same time.",
        meaning: "Messaging continues and the partition map is intact. Recovery is safe to repeat.",
        remedy: "fix the cause named in the message, check tim status, then run tim recover again",
        severity: Stays,
    }

    USER_RECORD_UNUSABLE = "TIM-N135" {
        name: "user_record_unusable",
        reason: "UserRecordUnusable",
        what: "The external user database cannot serve one request.",
        why: "A row holds an invalid ID or an unsupported password hash, or the statement rejects a value that a client sent.",
        meaning: "That login or request is refused. Other users are not affected. The node logs this at most once a minute.",
        remedy: "correct the row or the statement named in the message; no action is needed if a client sent an invalid name or ID",
        severity: Stays,
    }

    INVALID_PROXY_HEADER = "TIM-N136" {
        name: "invalid_proxy_header",
        reason: "InvalidProxyHeader",
        what: "A trusted proxy sent an invalid PROXY protocol header.",
        why: "The header is malformed, incomplete or larger than 4 KiB.",
        meaning: "The connection was closed. The node logs this at most once a minute per listener.",
        remedy: "configure the proxy to send PROXY protocol version 1 or 2",
        severity: Stays,
    }

    WEBHOOK_EVENTS_DEFERRED = "TIM-N137" {
        name: "webhook_events_deferred",
        reason: "WebhookEventsDeferred",
        what: "Some webhook events cannot be delivered.",
        why: "The endpoint keeps failing on these events although it accepts others, or this node cannot decode them.",
        meaning: "The events stay queued and are retried one by one. Later events are delivered before them. Messaging continues.",
        remedy: "find the event's ID in the endpoint's log, and make the endpoint return 2xx even for events that it discards",
        severity: Retried,
    }

    REDIS_URL_INVALID = "TIM-N138" {
        name: "redis_url_invalid",
        reason: "RedisUrlInvalid",
        what: "The Redis URL for the presence store cannot be used.",
        why: "Its Secret or file is missing, the URL is malformed or has unsupported options, or the CA file is unusable.",
        meaning: "The node keeps serving with its embedded presence store and returns to Redis automatically. No stored message is lost.",
        remedy: "put redis://[[USER]:PASSWORD@]HOST[:PORT][/DB], redis+sentinel://HOST,HOST/NAME or redis+cluster://HOST,HOST (rediss for TLS) in the Secret of spec.presence.redis.urlSecretRef (presence.redis.url_file), and percent-encode the password",
        severity: Stays,
    }

    REDIS_UNAVAILABLE = "TIM-N139" {
        name: "redis_unavailable",
        reason: "RedisUnavailable",
        what: "The Redis presence store is unavailable.",
        why: "The server is unreachable, too slow, loading or out of memory, or the TLS handshake failed.",
        meaning: "The node keeps serving with its embedded presence store and returns to Redis automatically. No stored message is lost.",
        remedy: "check the server, the network path to it and, for rediss://, presence.redis.ca_file",
        severity: Retried,
    }

    REDIS_ACCESS_DENIED = "TIM-N140" {
        name: "redis_access_denied",
        reason: "RedisAccessDenied",
        what: "The Redis presence store denied access.",
        why: "The user or password is wrong or missing, or the user's ACL forbids a command or key.",
        meaning: "The node keeps serving with its embedded presence store and returns to Redis automatically. No stored message is lost.",
        remedy: "correct the credentials in the Redis URL, and allow the user ~tim:* +@read +@write +@transaction +@connection +info +time, and in a Redis Cluster +cluster|slots; sentinels take their password from ?sentinel_password=",
        severity: Stays,
    }

    REDIS_UNSUPPORTED = "TIM-N141" {
        name: "redis_unsupported",
        reason: "RedisUnsupported",
        what: "The Redis server cannot be used as a presence store.",
        why: "It is a cluster node, a Sentinel or a replica, is older than 6.2, or may evict any key.",
        meaning: "The node keeps serving with its embedded presence store and returns to Redis automatically. No stored message is lost.",
        remedy: "use Redis 6.2 or Valkey with the maxmemory-policy noeviction or volatile-*, and the scheme for its mode: redis:// for a standalone primary, redis+sentinel:// or redis+cluster://",
        severity: Stays,
    }

    DATA_CENTER_UNREACHABLE = "TIM-N150" {
        name: "data_center_unreachable",
        reason: "DataCenterUnreachable",
        what: "Another data centre is unreachable.",
        why: "It is down, the network between the two is cut, or its address is wrong.",
        meaning: "Both sides keep serving. Changes are queued and replicated when the link returns.",
        remedy: "check the address in data_center.members and the path to its border port; if the data centre is lost for good, set retired = true",
        severity: Retried,
    }

    WRONG_LINK_KEY = "TIM-N151" {
        name: "wrong_link_key",
        reason: "WrongLinkKey",
        what: "Another data centre has a different link key.",
        why: "The two were given different Secrets, or the address leads to another service.",
        meaning: "Nothing is replicated between the two. Changes are queued.",
        remedy: "give all data centres the same link.key (data_center.link_key_file)",
        severity: Stays,
    }

    DATA_CENTER_STORAGE_KEY_DIFFERS = "TIM-N152" {
        name: "data_center_storage_key_differs",
        reason: "DataCenterStorageKeyDiffers",
        what: "Another data centre has a different storage key.",
        why: "The new data centre generated its own key instead of using the shared Secret.",
        meaning: "Nothing is replicated between the two.",
        remedy: "recreate the new data centre with empty databases and the storage.key of the existing ones",
        severity: Stays,
    }

    DATA_CENTER_ACCOUNT_RULE_DIFFERS = "TIM-N153" {
        name: "data_center_account_rule_differs",
        reason: "DataCenterAccountRuleDiffers",
        what: "Another data centre derives account IDs differently.",
        why: "The settings accounts.ids, accounts.seed, accounts.mask_seed or accounts.salt differ.",
        meaning: "Nothing is replicated between the two.",
        remedy: "copy these settings from the existing data centres to the new one",
        severity: Stays,
    }

    OTHER_DEPLOYMENT = "TIM-N154" {
        name: "other_deployment",
        reason: "OtherDeployment",
        what: "Another data centre belongs to a different deployment.",
        why: "Each of the two began as the first data centre, for example because the lowest-numbered one started empty while the others were unreachable.",
        meaning: "Nothing is replicated between the two, and their data cannot be merged.",
        remedy: "stop the newer data centre, empty its databases, and start it while the others are reachable",
        severity: Stays,
    }

    DATA_CENTER_MEMBER_MISMATCH = "TIM-N155" {
        name: "data_center_member_mismatch",
        reason: "DataCenterMemberMismatch",
        what: "The configured data centres contradict the databases or another data centre.",
        why: "A name or number was changed or reused, a member is missing from a list, or a node of a replicating cluster has no data_center section.",
        meaning: "A node with the wrong identity does not serve. Otherwise the recorded members stay in effect, and changes are queued.",
        remedy: "use the same data_center.members everywhere, keep names and numbers unchanged, and give a new member a higher number than all before it",
        severity: Stays,
    }

    DATA_CENTER_RETIRED = "TIM-N156" {
        name: "data_center_retired",
        reason: "DataCenterRetired",
        what: "This data centre has been retired.",
        why: "Its member has, or once had, retired = true here or in another data centre.",
        meaning: "It takes no logins, and changes that it had not replicated stay here.",
        remedy: "shut it down; to bring the site back, empty its databases and add it under a new number",
        severity: Stays,
    }

    DATA_CENTER_NOT_EMPTY = "TIM-N157" {
        name: "data_center_not_empty",
        reason: "DataCenterNotEmpty",
        what: "A cluster that holds data cannot join other data centres.",
        why: "Only the first data centre may start with accounts or conversations.",
        meaning: "The cluster keeps serving its own data and replicates nothing.",
        remedy: "empty its databases, or give it the lowest number in a new deployment and add empty data centres to it",
        severity: Stays,
    }

    DATA_CENTER_NOT_ACTIVE = "TIM-N158" {
        name: "data_center_not_active",
        reason: "DataCenterNotActive",
        what: "This data centre is not replicating or has not caught up yet.",
        why: "It is waiting for its own nodes or for another data centre, copying data, or catching up after a restore or a raised data_center.resync.",
        meaning: "A new or restored data centre is unready until it has caught up. A cluster that is becoming the first data centre keeps serving.",
        remedy: "wait; if it lasts, check that all nodes have the data_center section and that another data centre is reachable",
        severity: Retried,
    }

    DATA_CENTER_CLOCK_OFFSET = "TIM-N159" {
        name: "data_center_clock_offset",
        reason: "DataCenterClockOffset",
        what: "Another data centre's clock differs by more than 5 s.",
        why: "Time synchronisation has failed at one of the sites.",
        meaning: "Timestamps are off, and the faster clock wins concurrent changes. Causal order is kept and nothing is lost.",
        remedy: "synchronise the clocks of all nodes with NTP",
        severity: Retried,
    }

    CONVERSATION_NOT_REPLICATED = "TIM-N160" {
        name: "conversation_not_replicated",
        reason: "ConversationNotReplicated",
        what: "A conversation cannot be replicated to another data centre.",
        why: "Its replication state is damaged in the database, an event needs an unknown storage key, or the other data centre refuses it, for example because it runs an older version.",
        meaning: "The conversation's later entries stay queued and are retried every 10 s. Other conversations are replicated.",
        remedy: "upgrade the other data centre if it is older; if a row is damaged, restore this data centre's databases from a backup and raise data_center.resync",
        severity: Stays,
    }

    REGISTRAR_UNAVAILABLE = "TIM-N170" {
        name: "registrar_unavailable",
        reason: "RegistrarUnavailable",
        what: "The data centres that must agree to a new account are unavailable.",
        why: "The registrar, which is the lowest-numbered data centre that is not retired, is unreachable or not active. With data_center.majority_registration, a majority is needed instead, and for a while all data centres after a rewind or some retirements.",
        meaning: "New accounts cannot be created here, and requests that name an account unknown here fail. Known accounts can log in and send messages.",
        remedy: "retry later; if a data centre is lost for good, mark it as retired in all others",
        severity: Retried,
    }

    ACCOUNT_CREATED_TWICE = "TIM-N171" {
        name: "account_created_twice",
        reason: "AccountCreatedTwice",
        what: "An account name was created twice.",
        why: "A data centre lost commits or was retired while it was still serving clients, or an issuer's user first signed on during a network partition while the other side gave out the same ID.",
        meaning: "Two users may share the account and its conversations, so it is blocked in every data centre.",
        remedy: "find the account in GET /api/v1/blocks by its untilUnixMillis of 253402300799999, then set a new password or delete it; if the value ends in 997, two names of an issuer share the ID, so assign it to one and unblock it, or delete it",
        severity: Stays,
    }

    ACCOUNT_RECORD_MALFORMED = "TIM-N172" {
        name: "account_record_malformed",
        reason: "AccountRecordMalformed",
        what: "An account from another data centre was refused.",
        why: "Its record is damaged or has a format that this version does not know.",
        meaning: "The sender keeps the change and retries. Other accounts continue to replicate.",
        remedy: "run the same version in all data centres",
        severity: Stays,
    }

    PUSH_FAILS = "TIM-N173" {
        name: "push_fails",
        reason: "PushFails",
        what: "A push notification could not be sent.",
        why: "The provider is unreachable, timed out, or returned a transient error.",
        meaning: "The notification is retried for up to 24 hours. Messaging continues.",
        remedy: "check the provider's status, and that nodes can resolve and connect to it",
        severity: Retried,
    }

    PUSH_REJECTED = "TIM-N174" {
        name: "push_rejected",
        reason: "PushRejected",
        what: "A push notification was rejected.",
        why: "The credentials, topic or environment in [push] do not match the app, or a client has registered an invalid address.",
        meaning: "The notification is not retried, and the registration is kept. Messaging continues.",
        remedy: "if tim.push.notifications shows that most are rejected, check the credentials and url of the provider in [push]",
        severity: Stays,
    }


    CLUSTER_NOT_ADVERTISED = "TIM-N176" {
        name: "cluster_not_advertised",
        reason: "ClusterNotAdvertised",
        what: "The cluster has no address to advertise to other clusters.",
        why: "The listeners bind all interfaces and no address is configured, or the configured name does not resolve.",
        meaning: "Local chat works. Other clusters may not find or reach this one.",
        remedy: "set federation.advertise.border and federation.advertise.directory to addresses that other clusters can reach",
        severity: Retried,
    }

    DIRECTORY_UNAVAILABLE = "TIM-N177" {
        name: "directory_unavailable",
        reason: "DirectoryUnavailable",
        what: "The federation's directory has failed.",
        why: "Its listener could not be opened or has closed, or it has reached its limit of published records.",
        meaning: "Existing conversations and invitations work. Lookups of bare addresses fail until the node has restarted the directory.",
        remedy: "check listeners.directory and the node's limit of open files",
        severity: Retried,
    }

    DIRECTORY_WITHOUT_PEERS = "TIM-N178" {
        name: "directory_without_peers",
        reason: "DirectoryWithoutPeers",
        what: "The federation's directory has no peers.",
        why: "The bootstrap peers are down or unreachable, have another network name or cluster ID, or deny this cluster.",
        meaning: "Existing conversations and invitations work. Bare addresses cannot be looked up or published. The node keeps dialling.",
        remedy: "check federation.bootstrap and federation.network; list non-public addresses in federation.private_networks",
        severity: Retried,
    }

    ADDRESS_LIKE_ACCOUNT = "TIM-N179" {
        name: "address_like_account",
        reason: "AddressLikeAccount",
        what: "A local account has an ID in the form of a network address.",
        why: "With accounts.ids = \"names\", it was registered as tim1 and 52 characters before federation was configured.",
        meaning: "The node does not start, because that account could be mistaken for the address. No data is lost.",
        remedy: "remove the federation section, delete that account, and add the section again",
        severity: Stays,
    }

    REDIS_RESETS = "TIM-N180" {
        name: "redis_resets",
        reason: "RedisResets",
        what: "The presence store in Redis is reset repeatedly.",
        why: "Redis keeps losing its data or the connection: it is flushed, restarts or fails over.",
        meaning: "After each reset, offline events are delayed and transient messages can be dropped for about 10 s. No stored message is lost.",
        remedy: "find out what flushes, restarts or disconnects the server, or use the embedded presence store",
        severity: Retried,
    }

    PUSH_SUBJECT_RESERVED = "TIM-N181" {
        name: "push_subject_reserved",
        reason: "PushSubjectReserved",
        what: "The Web Push subject has a reserved domain.",
        why: "Apple's push service refuses a contact address whose domain is not public.",
        meaning: "Safari is likely to receive no notifications. Other browsers are not affected.",
        remedy: "set push.web.subject to an address on a public domain",
        severity: Stays,
    }

    REMOTE_STORAGE_FULL = "TIM-N182" {
        name: "remote_storage_full",
        reason: "RemoteStorageFull",
        what: "A disk quota for data from other clusters is reached.",
        why: "The sending account, its cluster or all other clusters together have stored as much here as `federation.limits` allows.",
        meaning: "The sender keeps its events and retries. Local chat continues.",
        remedy: "find the account or cluster with `GET /api/v1/federation/storage`; then raise `federation.limits.stored_bytes_*`, set `storage.retention`, or add the cluster to `federation.deny`",
        severity: Retried,
    }

    PEER_STORAGE_FULL = "TIM-N183" {
        name: "peer_storage_full",
        reason: "PeerStorageFull",
        what: "Another cluster refuses events because of its disk quota.",
        why: "A local user or this cluster has stored as much there as that cluster allows.",
        meaning: "The events stay stored here and are retried. Later events of the same conversations wait too.",
        remedy: "ask the other cluster's administrator to raise `federation.limits.stored_bytes_*` or to set `storage.retention`",
        severity: Retried,
    }

    CLUSTER_KEY_REFUSED = "TIM-N184" {
        name: "cluster_key_refused",
        reason: "ClusterKeyRefused",
        what: "Another cluster's link was refused, because it did not prove that cluster's newest key.",
        why: "The cluster has rotated its key, and the caller has an older one or one from another root key. It is a node whose key file is outdated, or a thief.",
        meaning: "Nothing was exchanged on the link. Changes for that cluster are retried.",
        remedy: "if it lasts, tell that cluster's administrator; if they name another root key, add it to federation.root_keys",
        severity: Retried,
    }

    CLUSTER_KEY_OUTDATED = "TIM-N185" {
        name: "cluster_key_outdated",
        reason: "ClusterKeyOutdated",
        what: "The node's federation key file does not hold the cluster's newest key.",
        why: "A rotation has not reached this node yet, or the file was restored from an older backup or belongs to another cluster or root key.",
        meaning: "Local chat works. Other clusters refuse the links of a node that started with this file.",
        remedy: "put the newest cluster.key into federation.key_file on every node, or run tim rotate federation-key again with the same root key",
        severity: Stays,
    }

    ATTACHMENT_COPY_STALLED = "TIM-N186" {
        name: "attachment_copy_stalled",
        reason: "AttachmentCopyStalled",
        what: "Attachments cannot be copied from another data centre.",
        why: "This data centre has no attachment store, its store fails, or the peer cannot read a file.",
        meaning: "Downloads of these files work only while a data centre that has them is reachable, and the peer's retirement waits.",
        remedy: "configure or repair the attachment store that the message names; restore a lost file from a backup; to retire the peer without the files, stop its nodes",
        severity: Stays,
    }

    DATA_CENTER_RETIRING = "TIM-N187" {
        name: "data_center_retiring",
        reason: "DataCenterRetiring",
        what: "A data centre is being retired.",
        why: "It is marked as retired, and this data centre is copying or checking its attachments.",
        meaning: "It replicates as before. The retirement takes effect once its files are here, or after it has been unreachable for up to 10 minutes.",
        remedy: "keep it running until it is shown as Retired; to retire it without its files, stop its nodes",
        severity: Retried,
    }

    STORAGE_CEILING_NEAR = "TIM-N190" {
        name: "ceiling_near",
        reason: "StorageCeilingNear",
        what: "Attachments or mailboxes have almost reached their ceiling.",
        why: "They use at least 90% of attachments.total_bytes_max or mailboxes.total_bytes_max.",
        meaning: "At the ceiling, uploads or the messages of private contacts are refused for all accounts. Other chat continues.",
        remedy: "raise the limit if the disk has space; otherwise set storage.retention for attachments, or lower mailboxes.entry_days",
        severity: Stays,
    }

    BOT_WEBHOOK_FAILS = "TIM-N198" {
        name: "bot_webhook_fails",
        reason: "BotWebhookFails",
        what: "Delivery to a bot's webhook failed.",
        why: "The endpoint timed out or returned an error.",
        meaning: "The events are retried, and use no extra space. Messaging and the other webhooks continue.",
        remedy: "check that the bot is running and has the current secret, or call DELETE /api/v1/accounts/{account}/webhook",
        severity: Retried,
    }

    TURN_SECRET_UNREADABLE = "TIM-N201" {
        name: "turn_secret_unreadable",
        reason: "TurnSecretUnreadable",
        what: "The node cannot issue TURN credentials.",
        why: "The file in calls.turn_secret_file is missing, unreadable or empty.",
        meaning: "Calls that need a relay fail. Direct calls still work, unless calls.relay_only is set.",
        remedy: "provide the file, or the Secret and key in spec.calls.turn.secretRef; nodes need no restart",
        severity: Stays,
    }

    RELATIONS_SUSPENDED = "TIM-N202" {
        name: "relations_suspended",
        reason: "RelationsSuspended",
        what: "Some relations cross tenants.",
        why: "They are older than tenants.enabled, or an account has no recorded domain and counts as one of the default tenant.",
        meaning: "With tenants.enabled they are suspended: no request or message passes over them. Nothing was deleted.",
        remedy: "list them with tim tenants check, and record missing domains with tim tenants infer",
        severity: Stays,
    }

    OPEN_FILES_LOW = "TIM-N203" {
        name: "open_files_low",
        reason: "OpenFilesLow",
        what: "The limit of open files is too low for the configuration.",
        why: "Each connection needs a file descriptor, and a node cannot exceed the hard limit that its shell, systemd or container runtime sets.",
        meaning: "The node runs with lower connection limits, and refuses clients beyond them.",
        remedy: "for more clients, raise the hard limit (ulimit -Hn, LimitNOFILE) and restart the node",
        severity: Stays,
    }

    MEMORY_SHORT = "TIM-N204" {
        name: "memory_short",
        reason: "MemoryShort",
        what: "A node is close to its memory limit.",
        why: "Its cgroup has little memory left, even without the cache that the kernel can reclaim.",
        meaning: "New clients are refused until sessions leave or usage falls. Open sessions continue.",
        remedy: "add replicas, or raise the memory limit",
        severity: Retried,
    }

    REBALANCE_WAITS = "TIM-N210" {
        name: "rebalance_waits",
        reason: "RebalanceWaits",
        what: "Session rebalancing waits for a node.",
        why: "The node is not ready, unreachable, nearly full or refusing logins.",
        meaning: "No session is moved, because its client could be sent to that node.",
        remedy: "let the update or scaling finish, or fix that node's error or limit",
        severity: Retried,
    }

    REBALANCE_STALLED = "TIM-N211" {
        name: "rebalance_stalled",
        reason: "RebalanceStalled",
        what: "Session rebalancing has stopped without evening out the nodes.",
        why: "The load balancer or the clients' URLs lead back to the same nodes, or the sessions are streaming or busy.",
        meaning: "Sessions stay uneven. Automatic rebalancing retries after 10 minutes, doubling up to 6 hours.",
        remedy: "turn off session affinity and let clients reach every node, or wait for streams to end; then run tim rebalance",
        severity: Retried,
    }

    CUT_OFF = "TIM-N220" {
        name: "node_cut_off",
        reason: "NodeCutOff",
        what: "A node cannot use a database or service that another node reaches.",
        why: "A firewall rule, route, DNS record or credential is wrong for this node or its machine.",
        meaning: "Other nodes take over its work. Requests of its own clients may fail.",
        remedy: "check the network and the credentials of this node, or move it to another machine",
        severity: Retried,
    }

    LINK_BROKEN = "TIM-N221" {
        name: "peer_link_broken",
        reason: "PeerLinkBroken",
        what: "A node cannot connect to another node that is still a member.",
        why: "A firewall rule or route blocks the peer port between them, or the handshake fails.",
        meaning: "Messages between their clients are late, and those that one must store for the other wait. None is lost.",
        remedy: "allow TCP and UDP on the peer port between the two nodes, or drain one of them",
        severity: Retried,
    }

    JOB_OVERDUE = "TIM-N222" {
        name: "job_overdue",
        reason: "JobOverdue",
        what: "A background job has been unfinished for more than a day.",
        why: "Some of its items keep failing, a repartition holds it up, or its database is too busy.",
        meaning: "Chat continues. Data that the job should delete, repair or re-encrypt is still stored as it was.",
        remedy: "run tim status for the job's progress and last error, and fix that error or reduce the database's load",
        severity: Retried,
    }

    JOB_SKIPPED = "TIM-N223" {
        name: "job_skipped_item",
        reason: "JobSkippedItem",
        what: "A background job has skipped an item, such as a conversation, an account or a file.",
        why: "A statement timed out, a row is damaged, or a database or the attachment store is unavailable.",
        meaning: "The job continues with the other items, and tries this one again in its next pass.",
        remedy: "if it repeats, follow the remedy of the error that the message names",
        severity: Retried,
    }

    PROVIDER_FAILS = "TIM-N240" {
        name: "sign_on_provider_fails",
        reason: "SignOnProviderFails",
        what: "A sign-on provider cannot be used.",
        why: "It does not respond, or it refuses this cluster's client, secret or scope.",
        meaning: "New sign-ons fail. Existing ones work without a check for the provider's outage_seconds.",
        remedy: "check that this node reaches the provider, and the setting that the error names",
        severity: Retried,
    }

    DEFAULT_ROOM_NOT_JOINED = "TIM-N250" {
        name: "default_room_not_joined",
        reason: "DefaultRoomNotJoined",
        what: "A person was not joined to a default room.",
        why: "The room is missing, private, closed, full or of another tenant, or its database has failed.",
        meaning: "The login has succeeded. The node tries again at the person's next login.",
        remedy: "correct the named entry of directory.default_rooms or directory.default_room_ids, or reopen the room",
        severity: Retried,
    }

    REFRESH_TOKEN_LOST = "TIM-N257" {
        name: "refresh_token_lost",
        reason: "RefreshTokenLost",
        what: "A sign-on's new refresh token could not be stored.",
        why: "The account's database refused every write after the provider had replaced the token.",
        meaning: "The provider may refuse the old token at the next check. The user must then sign on again.",
        remedy: "fix the database error that the message names",
        severity: Stays,
    }

    SIGN_ON_KEEPS_FAILING = "TIM-N258" {
        name: "sign_on_keeps_failing",
        reason: "SignOnKeepsFailing",
        what: "A sign-on has ended, because its checks kept failing while the provider confirmed other users.",
        why: "Some providers, such as Dex, respond with a server error for a user who was deleted.",
        meaning: "The device is logged out. The user can sign on again if the provider allows it.",
        remedy: "if no user was removed, look for failed token or user info requests in the provider's log",
        severity: Stays,
    }

    REQUESTS_FAILING = "TIM-N262" {
        name: "requests_failing",
        reason: "RequestsFailing",
        what: "A kind of request keeps failing on the server's side.",
        why: "A table is locked or missing, a privilege was revoked, or a database or external service fails.",
        meaning: "The named requests have failed or hung for at least 10 s. Other requests may still work.",
        remedy: "run tim explain with the code of the cause; for a database, check its locks and the privileges of its user",
        severity: Retried,
    }

    PARTNER_NOT_READY = "TIM-N263" {
        name: "partner_not_ready",
        reason: "PartnerNotReady",
        what: "A partner cannot be the standby host of this cluster's users.",
        why: "It is unreachable or too old, has another cluster ID or no client URL, does not list this cluster, its quota is full, or a failover would lose files or push notifications.",
        meaning: "Nothing is deleted. New addresses may have only one host, and failover may not work.",
        remedy: "compare federation.partners on both clusters, and follow the message",
        severity: Retried,
    }

    BORDER_UNREACHABLE = "TIM-N264" {
        name: "border_unreachable",
        reason: "BorderUnreachable",
        what: "Other clusters cannot connect to the address that this one advertises.",
        why: "A NAT or firewall blocks the port, the address is wrong or not public, or it has only one IP family.",
        meaning: "Users can send to other clusters, but receive nothing from them. Those messages wait for 30 days.",
        remedy: "forward the port and check federation.advertise.border, or use a partner's relay",
        severity: Retried,
    }

    RELAY_UNAVAILABLE = "TIM-N265" {
        name: "relay_unavailable",
        reason: "RelayUnavailable",
        what: "A relay between partners does not work.",
        why: "The partner offers none, its relay port is blocked, or the port cannot be opened.",
        meaning: "The cluster behind the relay receives nothing from other clusters. Those messages wait for 30 days.",
        remedy: "set relay_port on the public cluster and open that port, and set use_relay on the other",
        severity: Retried,
    }

    DEFAULT_WEAKENED = "TIM-N266" {
        name: "default_weakened",
        reason: "DefaultWeakened",
        what: "A setting weakens a default.",
        why: "The configuration sets the key that the message names to a value that is less safe than its default.",
        meaning: "This is advice, and does not affect health. It is listed for as long as the setting stays.",
        remedy: "set the key to its default, unless you accept that effect",
        severity: Stays,
    }

    EARLIER_ACCESS_UNREVIEWED = "TIM-N267" {
        name: "earlier_access_unreviewed",
        reason: "EarlierAccessUnreviewed",
        what: "Accounts and rooms may date from the open defaults of release 0.8.0.",
        why: "The cluster or the original of its backup was upgraded. It has the default profile, and does not set accounts.registration.",
        meaning: "This is advice, and does not affect health. A user who registered earlier keeps the account, receives what a backend sends to its name, and can join and read every open room.",
        remedy: "review GET /api/v1/accounts, and block or adopt unknown accounts; review GET /api/v1/rooms, and send private: true to PATCH /api/v1/rooms/ROOM/settings for each open room that should be private; then set accounts.registration to invitation, closed or open, which ends this advice",
        severity: Stays,
    }

    PROVIDER_UNDECIDED = "TIM-N269" {
        name: "provider_undecided",
        reason: "ProviderUndecided",
        what: "A sign-on provider creates no accounts until an administrator decides which of its users may enter.",
        why: "Its entry in accounts.providers has neither required_claims nor create_accounts.",
        meaning: "Users who have an account sign on as before. All others are refused.",
        remedy: "set the provider's required_claims, or create_accounts to true to admit all its users, or to false to admit no new ones",
        severity: Stays,
    }

    DECLARED_ACCOUNTS_UNCONFIRMED = "TIM-N270" {
        name: "declared_accounts_unconfirmed",
        reason: "DeclaredAccountsUnconfirmed",
        what: "Declared accounts have a password of unknown origin.",
        why: "They are older than feature level 8, or come from an export. A user may have registered such a name before the backend declared it.",
        meaning: "This is advice, and does not affect health. The holder of the password receives what the backend sends to that name.",
        remedy: "GET /api/v1/accounts?names=true marks them as unconfirmed; declare each with ?adopt=true, which removes its password, and add keepPassword=true if it is your user's",
        severity: Stays,
    }

    TOKENS_UNDATED = "TIM-N272" {
        name: "tokens_undated",
        reason: "TokensUndated",
        what: "Users log in with JSON Web Tokens that have no valid iat.",
        why: "The issuer omits the claim, or sets a time in the future. A new cluster refuses such tokens. This one accepts them, because it may have users from an older release.",
        meaning: "After an account's first forced logout, ban, new password or device removal at feature level 8, none of these tokens logs in to it. The advice stays for a day after the last such token, or until the node restarts.",
        remedy: "make the issuer set iat to the current Unix time in seconds",
        severity: Stays,
    }

    APP_PROFILE_UNDECIDED = "TIM-N273" {
        name: "app_profile_undecided",
        reason: "AppProfileUndecided",
        what: "The profile app refuses what it allowed in release 0.8.0.",
        why: "The cluster may have users from that release, and its configuration does not set the keys that the message names.",
        meaning: "This is advice, and does not affect health. Users write in their rooms and to their friends. Direct messages between other members, profile changes, new encryption and content that a send hook cannot see are refused unless a key allows them.",
        remedy: "set each key: to true or a list of fields to allow it again, or to false or [] to keep refusing it",
        severity: Stays,
    }

    DELETED_ROOMS_KEPT = "TIM-N275" {
        name: "deleted_rooms_kept",
        reason: "DeletedRoomsKept",
        what: "The databases still hold the messages of deleted rooms.",
        why: "The rooms were deleted below feature level 8, and an upgrade erases nothing by itself.",
        meaning: "This is advice, and does not affect health. No user can read those messages, but backups contain them.",
        remedy: "run tim rooms erase-deleted in each data centre, which cannot be undone",
        severity: Stays,
    }

    DATABASES_UNVERIFIED = "TIM-N276" {
        name: "databases_unverified",
        reason: "DatabasesUnverified",
        what: "Nodes do not verify the server of a remote database.",
        why: "Its DSN does not require a certificate for the host's name. An evaluation database has no TLS.",
        meaning: "This is advice, and does not affect health. Anyone who can intercept the connection can pose as the server, and read or change its rows. Their content stays encrypted with the storage key.",
        remedy: "use a server with TLS, and add sslmode=verify-full or ssl-mode=VERIFY_IDENTITY and its CA to the DSN, unless you trust the network",
        severity: Stays,
    }

    RESTORED_COPY = "TIM-N285" {
        name: "restored_copy",
        reason: "RestoredCopy",
        what: "The cluster is a restored copy, so its outbound delivery is off.",
        why: "A restore or a clone has the original's webhooks, push registrations and partners, and the original may still be running.",
        meaning: "This is advice, and does not affect health. Webhook events wait up to webhooks.waiting_max, push notifications for a day, and messages for bots and partners in their conversations. A data centre stays unready.",
        remedy: "if this cluster replaces the original, stop that one and run tim takeover CLUSTER; a staging copy needs no action",
        severity: Stays,
    }

    TAKEOVER_FAILED = "TIM-N286" {
        name: "takeover_failed",
        reason: "TakeoverFailed",
        what: "The cluster cannot take over yet.",
        why: "No database responds, or one is unavailable before the cluster has recorded its identity.",
        meaning: "Nothing was changed.",
        remedy: "repair the databases that tim status reports, and run tim takeover again",
        severity: Stays,
    }
}
