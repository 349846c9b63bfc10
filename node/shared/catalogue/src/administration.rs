//! Class A: the admin APIs.

use crate::cause::causes;

causes! {
    NOT_CONFIGURED = "TIM-A101" {
        name: "admin_not_configured",
        reason: "AdminNotConfigured",
        what: "The admin API has no usable token.",
        why: "No token is configured, or the tokens file is unreadable or invalid. There is no default token.",
        meaning: "Nothing was changed.",
        remedy: "use the token created with the cluster (Secret NAME-administrator or .tim/NAME/keys/administrator.token), or add the output of tim-node admin-token NAME --role ROLE to admin.tokens_file; pods older than the Secret need a restart to load it: kubectl annotate timcluster NAME timcluster.io/restart=$(date +%s) --overwrite",
        severity: Stays,
    }

    NOT_AUTHENTICATED = "TIM-A102" {
        name: "not_authenticated",
        reason: "NotAuthenticated",
        what: "Admin API authentication failed.",
        why: "The token or password is missing or wrong.",
        meaning: "Nothing was changed.",
        remedy: "send the header Authorization: Bearer TOKEN with a configured token; for the tim-compatible interfaces, send a console user's name and password",
        severity: Stays,
    }

    ROLE_TOO_LOW = "TIM-A103" {
        name: "role_too_low",
        reason: "RoleTooLow",
        what: "The token lacks permission for this operation.",
        why: "The operation requires a higher role, which the message names.",
        meaning: "Nothing was changed.",
        remedy: "use a token with the required role",
        severity: Stays,
    }

    INVALID_REQUEST = "TIM-A104" {
        name: "invalid_request",
        reason: "InvalidRequest",
        what: "The admin API request is invalid.",
        why: "The body is not JSON, or a field is missing or has an invalid value.",
        meaning: "Nothing was changed.",
        remedy: "correct the request; see /api/v1/openapi.json for /api/v1, and docs/reference/upstream-tim.md for the tim-compatible interfaces",
        severity: Stays,
    }

    NO_SUCH_ACCOUNT = "TIM-A105" {
        name: "no_such_account",
        reason: "NoSuchAccount",
        what: "The account does not exist.",
        why: "The ID or name is mistyped or belongs to another cluster, or the account was deleted.",
        meaning: "Nothing was changed.",
        remedy: "look up the ID with GET /api/v1/accounts?name=NAME&domain=DOMAIN",
        severity: Stays,
    }

    ACCOUNT_EXISTS = "TIM-A106" {
        name: "account_exists",
        reason: "AccountExists",
        what: "The account already exists.",
        why: "The name is already registered in this domain.",
        meaning: "Nothing was changed.",
        remedy: "choose another name or domain",
        severity: Stays,
    }

    NO_SUCH_PATH = "TIM-A107" {
        name: "no_such_path",
        reason: "NoSuchPath",
        what: "No admin API route matches the request.",
        why: "The path or method is mistyped or belongs to another version.",
        meaning: "Nothing was changed.",
        remedy: "see /api/v1/openapi.json for the available routes",
        severity: Stays,
    }

    BODY_TOO_LARGE = "TIM-A108" {
        name: "body_too_large",
        reason: "BodyTooLarge",
        what: "The admin API request body is too large.",
        why: "It exceeds admin.body_bytes_max, or the higher limit of a route for messages, members or batches.",
        meaning: "Nothing was changed.",
        remedy: "shorten the request, or raise admin.body_bytes_max",
        severity: Stays,
    }

    TIMED_OUT = "TIM-A109" {
        name: "admin_request_timed_out",
        reason: "AdminRequestTimedOut",
        what: "The admin API request timed out.",
        why: "A database or another node is slow, or the request body did not arrive.",
        meaning: "The operation may still take effect; the audit log records when it finishes.",
        remedy: "check the current state before retrying, or raise admin.request_timeout_millis",
        severity: Retried,
    }

    NO_SUCH_CONNECTION = "TIM-A110" {
        name: "no_such_connection",
        reason: "NoSuchConnection",
        what: "The connection does not exist.",
        why: "The client disconnected, or logged in again and received a new connection ID.",
        meaning: "Nothing was sent.",
        remedy: "use the connection ID (n2) from the latest login response",
        severity: Stays,
    }

    NO_SUCH_ROOM = "TIM-A120" {
        name: "no_such_room",
        reason: "NoSuchRoom",
        what: "The room does not exist.",
        why: "The ID is mistyped or belongs to another cluster, or the room was cancelled.",
        meaning: "Nothing was changed.",
        remedy: "look up the ID with GET /api/v1/accounts/ACCOUNT/rooms",
        severity: Stays,
    }

    AGAINST_THE_RULES = "TIM-A121" {
        name: "against_the_rules",
        reason: "AgainstTheRules",
        what: "A roster or room rule forbids the operation.",
        why: "A request made on behalf of an account has that account's permissions. The message names the rule.",
        meaning: "Nothing was changed.",
        remedy: "check the current state of the room or roster, and act on behalf of an account that has permission",
        severity: Stays,
    }

    TOO_MANY_INVITATION_CODES = "TIM-A122" {
        name: "too_many_invitation_codes",
        reason: "TooManyInvitationCodes",
        what: "The cluster or tenant has too many invitation codes.",
        why: "At most 1000 codes can be valid at once.",
        meaning: "No code was created.",
        remedy: "revoke some codes, or create one code with several uses",
        severity: Stays,
    }

    NO_SUCH_INVITATION_CODE = "TIM-A123" {
        name: "no_such_invitation_code",
        reason: "NoSuchInvitationCode",
        what: "The invitation code does not exist.",
        why: "It is mistyped, expired, revoked or used up, or belongs to another tenant or data centre.",
        meaning: "Nothing was changed.",
        remedy: "list the valid codes with tim invitations list; a tenant's codes need its token or --domain",
        severity: Stays,
    }

    OUTSIDE_TENANT = "TIM-A124" {
        name: "outside_tenant",
        reason: "OutsideTenant",
        what: "The request exceeds the token's tenant.",
        why: "The token belongs to one tenant, and the route concerns the whole cluster or the request names another domain.",
        meaning: "Nothing was changed.",
        remedy: "omit the domain, or use a token without a tenant",
        severity: Stays,
    }

    IMPORT_WITH_DATA_CENTERS = "TIM-A129" {
        name: "import_with_data_centers",
        reason: "ImportWithDataCenters",
        what: "A cluster that belongs to several data centres cannot import.",
        why: "Replicated messages take their time from their ID, so imported ones could not keep theirs.",
        meaning: "Nothing was imported.",
        remedy: "import into a cluster without spec.dataCenter, then enable replication and join the other data centres",
        severity: Stays,
    }

    IDEMPOTENCY_KEY_IN_USE = "TIM-A134" {
        name: "idempotency_key_in_use",
        reason: "IdempotencyKeyInUse",
        what: "Another request has this Idempotency-Key.",
        why: "An equal request is still in progress.",
        meaning: "This request has changed nothing.",
        remedy: "repeat the request in a few seconds",
        severity: Stays,
    }

    NO_SUCH_REPORT = "TIM-A135" {
        name: "no_such_report",
        reason: "NoSuchReport",
        what: "The report does not exist.",
        why: "The ID is mistyped, the report has expired or was deleted with an account, or another data centre holds it.",
        meaning: "Nothing was changed.",
        remedy: "list the reports with tim reports list",
        severity: Stays,
    }

    INDEX_INCOMPLETE = "TIM-A140" {
        name: "index_incomplete",
        reason: "IndexIncomplete",
        what: "The lists of accounts and rooms are being built.",
        why: "After an upgrade, a restore, a rewind or a large import, a node first indexes the stored rows.",
        meaning: "Nothing was listed or changed. Chat continues.",
        remedy: "repeat the request in a few seconds",
        severity: Retried,
    }

    TENANTS_DISABLED = "TIM-A141" {
        name: "tenants_disabled",
        reason: "TenantsDisabled",
        what: "A cluster without tenants cannot erase one.",
        why: "Without tenants.enabled, the accounts of all domains share conversations and rooms.",
        meaning: "Nothing was changed.",
        remedy: "set tenants.enabled first, or delete single accounts",
        severity: Stays,
    }

    NAME_SELF_REGISTERED = "TIM-A145" {
        name: "name_self_registered",
        reason: "NameSelfRegistered",
        what: "A user has registered this name.",
        why: "A user who registers can choose any free name, so the account may not be that of the backend's user.",
        meaning: "Nothing was sent or changed.",
        remedy: "to take the account over and remove its password, send PUT /api/v1/accounts/name:NAME?adopt=true; to address that user, get the ID from GET /api/v1/accounts?name=NAME&selfRegistered=true",
        severity: Stays,
    }

    ADOPTION_UNAVAILABLE = "TIM-A146" {
        name: "adoption_unavailable",
        reason: "AdoptionUnavailable",
        what: "Accounts cannot be adopted below feature level 8.",
        why: "A node or a data centre runs an older version, or upgrade.hold_feature_level is set.",
        meaning: "Nothing was changed.",
        remedy: "finish the upgrade, remove upgrade.hold_feature_level, and repeat the request",
        severity: Stays,
    }

    IDEMPOTENCY_KEY_REUSED = "TIM-A150" {
        name: "idempotency_key_reused",
        reason: "IdempotencyKeyReused",
        what: "This Idempotency-Key belongs to a different request.",
        why: "A key names one request. An order's number, for example, cannot be the key of each of its messages.",
        meaning: "This request has changed nothing.",
        remedy: "give each new request a new key, such as a UUID, and send a retry unchanged",
        severity: Stays,
    }

    REPORT_ALREADY_RESOLVED = "TIM-A155" {
        name: "report_already_resolved",
        reason: "ReportAlreadyResolved",
        what: "The report already has another decision.",
        why: "An administrator has resolved it with another outcome or note.",
        meaning: "Nothing was changed.",
        remedy: "read the decision among the resolved reports; to overrule it, choose Change decision in the console, add --replace to tim reports resolve, or set replace in the request",
        severity: Stays,
    }

    CONDITION_UNSUPPORTED = "TIM-A173" {
        name: "condition_unsupported",
        reason: "ConditionUnsupported",
        what: "A change cannot depend on a conditional header.",
        why: "The admin API does not evaluate If-Match, If-None-Match or If-Unmodified-Since for a change.",
        meaning: "Nothing was changed.",
        remedy: "remove the header; to order the declarations of a room, set revision in their bodies",
        severity: Stays,
    }
}
