//! Class P: the client protocol.

use crate::cause::causes;

causes! {
    NOT_SUPPORTED = "TIM-P101" {
        name: "command_not_supported",
        reason: "CommandNotSupported",
        what: "The command is not supported.",
        why: "The client sent a command that is unknown or not implemented in this version.",
        meaning: "The command has no effect; the connection stays open.",
        remedy: "do not send this command",
        severity: Stays,
    }

    SWITCHED_OFF = "TIM-P102" {
        name: "command_switched_off",
        reason: "CommandSwitchedOff",
        what: "The command is disabled in this cluster.",
        why: "Its number is listed in sessions.commands_off.",
        meaning: "The command has no effect; the connection stays open.",
        remedy: "do not send this command, or remove it from sessions.commands_off",
        severity: Stays,
    }

    TOO_FAST = "TIM-P103" {
        name: "too_fast",
        reason: "TooFast",
        what: "The client exceeded a rate limit.",
        why: "It sent requests faster than a setting in limits allows.",
        meaning: "Nothing was stored; the connection stays open.",
        remedy: "retry after the given delay, or raise the named limit",
        severity: Retried,
    }

    INVALID_FIELD = "TIM-P104" {
        name: "invalid_field",
        reason: "InvalidField",
        what: "A frame has an invalid field.",
        why: "The client omitted a required value or sent an invalid one.",
        meaning: "Nothing was stored; the connection stays open.",
        remedy: "correct the field named in the message",
        severity: Stays,
    }

    TOO_MANY_DEVICES = "TIM-P105" {
        name: "too_many_devices",
        reason: "TooManyDevices",
        what: "The account has reached its session limit.",
        why: "Another of its devices has just logged in.",
        meaning: "The login is rejected. Sessions whose clients still respond stay open.",
        remedy: "retry the login after the given delay, or raise the named limit",
        severity: Retried,
    }

    ACCOUNT_BLOCKED = "TIM-P106" {
        name: "account_blocked",
        reason: "AccountBlocked",
        what: "The account is blocked.",
        why: "An administrator blocked it until the time given in the message.",
        meaning: "Its sessions were closed and it cannot log in. Messages sent to it are stored for later delivery.",
        remedy: "wait for the block to expire, or ask an administrator to remove it",
        severity: Stays,
    }

    FRAME_TOO_LARGE = "TIM-P107" {
        name: "frame_too_large",
        reason: "FrameTooLarge",
        what: "A frame or request is too large.",
        why: "It exceeds limits.frame_bytes_max or, before login, limits.login_frame_bytes_max.",
        meaning: "The node does not read it and closes the connection, because the data after it cannot be read either.",
        remedy: "send smaller frames, or raise the named limit",
        severity: Stays,
    }

    REQUEST_TOO_SLOW = "TIM-P108" {
        name: "request_too_slow",
        reason: "RequestTooSlow",
        what: "The node timed out reading a request.",
        why: "The client or its network is slow or has stalled.",
        meaning: "The request has no effect; the connection is closed.",
        remedy: "retry the request",
        severity: Retried,
    }

    REFUSED_BY_A_RULE = "TIM-P109" {
        name: "refused_by_a_rule",
        reason: "RefusedByARule",
        what: "The operation is not allowed for this account.",
        why: "A roster or room rule forbids it. The message names the rule.",
        meaning: "Nothing was stored; the connection stays open.",
        remedy: "complete the step given in the message, then retry",
        severity: Stays,
    }

    NO_SUCH_OBJECT = "TIM-P110" {
        name: "no_such_object",
        reason: "NoSuchObject",
        what: "The requested object does not exist or belongs to another account.",
        why: "It never existed or was deleted, or the request does not refer to it by ID.",
        meaning: "Nothing was stored; the connection stays open.",
        remedy: "use the ID described in the message",
        severity: Stays,
    }

    ATTACHMENTS_DISABLED = "TIM-P112" {
        name: "attachments_disabled",
        reason: "AttachmentsDisabled",
        what: "Attachments are not configured.",
        why: "Neither attachments.directory nor attachments.s3.bucket is set.",
        meaning: "The upload is refused. Messages without attachments are not affected.",
        remedy: "configure file storage; see docs/how-to/attachments.md",
        severity: Stays,
    }

    ATTACHMENT_TOO_LARGE = "TIM-P113" {
        name: "attachment_too_large",
        reason: "AttachmentTooLarge",
        what: "An attachment is too large.",
        why: "It exceeds attachments.file_bytes_max, or its content is longer than the size that the client declared.",
        meaning: "Nothing is stored, and no quota is used.",
        remedy: "send a smaller file, declare the right size, or raise the limit",
        severity: Stays,
    }

    ATTACHMENT_QUOTA = "TIM-P114" {
        name: "attachment_quota",
        reason: "AttachmentQuotaExceeded",
        what: "The account has reached its attachment quota.",
        why: "It would exceed attachments.quota_bytes, 100,000 files, or 32 uploads that have not been sent.",
        meaning: "The upload is refused. Existing attachments stay.",
        remedy: "delete messages with attachments, send or cancel pending uploads, or raise the quota",
        severity: Stays,
    }

    ATTACHMENT_PATH_INVALID = "TIM-P115" {
        name: "attachment_path_invalid",
        reason: "AttachmentPathInvalid",
        what: "An attachment path is invalid or has expired.",
        why: "Upload paths last 10 minutes and download paths one hour. A path may also be truncated, or used with the wrong method.",
        meaning: "The request has no effect.",
        remedy: "request a new path with the upload or download operation",
        severity: Stays,
    }

    UPLOAD_INCOMPLETE = "TIM-P116" {
        name: "upload_incomplete",
        reason: "UploadIncomplete",
        what: "An upload did not complete.",
        why: "The content was shorter than the declared size, the connection failed, the client stalled, or the offset was wrong.",
        meaning: "After a PATCH, the content so far is kept. After a PUT, it is deleted and its quota is released.",
        remedy: "query the offset with HEAD and send the rest; after a PUT, start a new upload",
        severity: Retried,
    }

    ENCRYPTION_REQUIRED = "TIM-P117" {
        name: "encryption_required",
        reason: "EncryptionRequired",
        what: "The conversation accepts only encrypted messages.",
        why: "End-to-end encryption is enabled for the conversation, and the message, edit or reaction names no key epoch.",
        meaning: "Nothing is stored. Encryption cannot be turned off.",
        remedy: "use a client that supports end-to-end encryption",
        severity: Stays,
    }

    STALE_KEY_EPOCH = "TIM-P118" {
        name: "stale_key_epoch",
        reason: "StaleKeyEpoch",
        what: "The conversation's key epoch has changed.",
        why: "A member joined or left, a device was removed, or the founder signed a new member list.",
        meaning: "Nothing is stored. The SDKs encrypt the message again and resend it.",
        remedy: "request conversationKeys, start a new session and encrypt the message again",
        severity: Retried,
    }

    KEYS_CHANGED = "TIM-P119" {
        name: "keys_changed",
        reason: "KeysChanged",
        what: "The account's keys have changed.",
        why: "Another device has replaced the record or the vault since the token was issued, or putKeys had no token although keys exist.",
        meaning: "Nothing is stored. The SDKs read the keys and repeat the change.",
        remedy: "request keys, apply the change to the result and send putKeys with the new token",
        severity: Retried,
    }

    ENCRYPTION_NOT_SET_UP = "TIM-P120" {
        name: "encryption_not_set_up",
        reason: "EncryptionNotSetUp",
        what: "An account has not set up end-to-end encryption.",
        why: "Encrypting a direct conversation needs the key records of both accounts, and a room that of its founder.",
        meaning: "The conversation stays unencrypted.",
        remedy: "set up encryption on one of that account's devices, then try again",
        severity: Stays,
    }

    PUSH_NOT_CONFIGURED = "TIM-P121" {
        name: "push_not_configured",
        reason: "PushNotConfigured",
        what: "The push provider is not configured.",
        why: "The configuration has no credentials for it in [push.web], [push.apns] or [push.fcm].",
        meaning: "The device is not registered. It receives its messages when it connects.",
        remedy: "use one of the providers that the info operation returns, or ask an administrator to configure this one",
        severity: Stays,
    }

    PUSH_ADDRESS_REFUSED = "TIM-P122" {
        name: "push_address_refused",
        reason: "PushAddressRefused",
        what: "The push address is refused.",
        why: "The token is malformed, or the Web Push endpoint is not an https URL on port 443 of a domain in push.web.hosts.",
        meaning: "The device keeps its previous registration, if it has one.",
        remedy: "send the endpoint or token exactly as the browser or operating system returned it, or add the domain to push.web.hosts",
        severity: Stays,
    }

    ADDRESS_MOVING = "TIM-P123" {
        name: "address_moving",
        reason: "AddressMoving",
        what: "The address is moving to or from this cluster.",
        why: "The cluster is still copying the conversation from another cluster, or is handing the address over to its other host.",
        meaning: "Nothing was stored.",
        remedy: "send the request to the address's other host, or retry when the network operation reports the state active and does not list the conversation as waiting",
        severity: Retried,
    }

    FEDERATION_DISABLED = "TIM-P124" {
        name: "federation_disabled",
        reason: "FederationDisabled",
        what: "Federation is not configured.",
        why: "The configuration has no section [federation].",
        meaning: "The cluster hosts no addresses. Local accounts are not affected.",
        remedy: "ask an administrator to set spec.federation, or use a cluster that has it",
        severity: Stays,
    }

    NOT_JOINED = "TIM-P125" {
        name: "not_joined",
        reason: "NotJoined",
        what: "The account has not joined the network.",
        why: "It never joined on this cluster, or its address has left or moved to other hosts.",
        meaning: "Nothing was changed.",
        remedy: "run `tim network join`, or connect to one of the address's hosts",
        severity: Stays,
    }

    HOSTING_REFUSED = "TIM-P126" {
        name: "hosting_refused",
        reason: "HostingRefused",
        what: "The cluster refuses to join or leave.",
        why: "The host record or the proof is invalid, a newer record exists, the account has another address, or the address has another owner.",
        meaning: "The address's hosts are unchanged.",
        remedy: "follow the message; use the recovery key of the address, and the account that joined with it",
        severity: Stays,
    }

    NOT_FOR_ADDRESSES = "TIM-P127" {
        name: "not_for_addresses",
        reason: "NotForAddresses",
        what: "The operation is not supported for addresses.",
        why: "Addresses talk only to addresses, and only through operations that can cross clusters.",
        meaning: "Nothing was stored; the connection stays open.",
        remedy: "use the local account's session for local accounts and rooms, and the address's session for addresses",
        severity: Stays,
    }

    ADDRESS_UNAVAILABLE = "TIM-P128" {
        name: "address_unavailable",
        reason: "AddressUnavailable",
        what: "The address is temporarily unavailable.",
        why: "The directory or its hosts did not respond.",
        meaning: "Nothing was stored. The address may still exist.",
        remedy: "retry later, use an invitation instead of the bare address, or connect to the address's other host",
        severity: Retried,
    }

    REFUSED_BY_HOOK = "TIM-P129" {
        name: "refused_by_hook",
        reason: "RefusedByHook",
        what: "The message is refused by moderation.",
        why: "The endpoint in [send_hook] refused the message or edit. The error includes its reason.",
        meaning: "Nothing was stored or delivered.",
        remedy: "change the message as the reason says, or ask an administrator",
        severity: Stays,
    }

    HOOK_UNAVAILABLE = "TIM-P130" {
        name: "hook_unavailable",
        reason: "HookUnavailable",
        what: "The moderation service is unavailable.",
        why: "The endpoint in [send_hook] failed, gave an invalid response or missed its deadline.",
        meaning: "Nothing was stored or delivered.",
        remedy: "retry later; an administrator can check the endpoint, or allow messages while it fails",
        severity: Retried,
    }

    STREAM_INTERRUPTED = "TIM-P131" {
        name: "stream_interrupted",
        reason: "StreamInterrupted",
        what: "The streamed message cannot be continued.",
        why: "It was not started on this connection, it has ended or timed out, or the piece's offset leaves a gap.",
        meaning: "The piece was not added. A message that has timed out is stored with its earlier text and marked as incomplete.",
        remedy: "send the piece at the offset that the error names, or send the remaining text as a new message",
        severity: Stays,
    }

    INVITATION_INVALID = "TIM-P132" {
        name: "invitation_invalid",
        reason: "InvitationInvalid",
        what: "The invitation is not valid.",
        why: "The link is damaged, has expired or was revoked, the account has no open invitation to the room, or either has ended with its creator's permission.",
        meaning: "The account has not joined the room.",
        remedy: "ask the room's founder or a manager for a new invitation",
        severity: Stays,
    }

    MAILBOXES_DISABLED = "TIM-P133" {
        name: "mailboxes_disabled",
        reason: "MailboxesDisabled",
        what: "This cluster does not offer mailboxes.",
        why: "Mailboxes are switched off.",
        meaning: "Private contacts cannot be used here. Other chat is not affected.",
        remedy: "set mailboxes.enabled to true",
        severity: Stays,
    }

    MAILBOX_DENIED = "TIM-P134" {
        name: "mailbox_denied",
        reason: "MailboxDenied",
        what: "The key may not use this mailbox.",
        why: "The key is not one that the operation accepts, or the connection is logged in.",
        meaning: "Nothing was read or changed.",
        remedy: "use the mailbox's read key, or for put its write key, on a connection without a login",
        severity: Stays,
    }

    MAILBOX_NOT_FOUND = "TIM-P135" {
        name: "mailbox_not_found",
        reason: "MailboxNotFound",
        what: "The mailbox does not exist.",
        why: "It was never created on this cluster, was deleted long ago, or has not reached this data centre yet.",
        meaning: "Nothing was read or changed.",
        remedy: "check the cluster and retry later, or ask for a new invitation",
        severity: Stays,
    }

    MAILBOX_DELETED = "TIM-P136" {
        name: "mailbox_deleted",
        reason: "MailboxDeleted",
        what: "The mailbox was deleted.",
        why: "Its reader deleted it, or did not fetch it for mailboxes.idle_days.",
        meaning: "Its entries are gone, and it cannot be created again.",
        remedy: "ask for a new invitation",
        severity: Stays,
    }

    MAILBOX_FULL = "TIM-P137" {
        name: "mailbox_full",
        reason: "MailboxFull",
        what: "The mailbox is full.",
        why: "It has reached mailboxes.bytes_max or mailboxes.entries_max.",
        meaning: "The entry was not stored.",
        remedy: "send it again after the reader has been online",
        severity: Stays,
    }

    MAILBOX_INVITATION_USED = "TIM-P138" {
        name: "mailbox_invitation_used",
        reason: "MailboxInvitationUsed",
        what: "The invitation has been used.",
        why: "An invitation works once, and a client has already accepted this one.",
        meaning: "Nothing was stored.",
        remedy: "ask for a new invitation",
        severity: Stays,
    }

    MAILBOX_INVITATION_EXPIRED = "TIM-P139" {
        name: "mailbox_invitation_expired",
        reason: "MailboxInvitationExpired",
        what: "The invitation has expired.",
        why: "Nobody accepted it in time.",
        meaning: "Nothing was stored.",
        remedy: "ask for a new invitation",
        severity: Stays,
    }

    MAILBOX_TOKEN_INVALID = "TIM-P140" {
        name: "mailbox_token_invalid",
        reason: "MailboxTokenInvalid",
        what: "The mailbox token is not valid.",
        why: "It has expired, or was issued for another mailbox or by another cluster.",
        meaning: "The mailbox was not created.",
        remedy: "get a new token with mailboxTokens",
        severity: Stays,
    }

    MAILBOX_QUOTA = "TIM-P141" {
        name: "mailbox_quota",
        reason: "MailboxQuota",
        what: "The account has used its mailbox tokens for today.",
        why: "An account gets mailboxes.tokens_per_day tokens each day.",
        meaning: "No token was issued. Existing mailboxes are not affected.",
        remedy: "ask for fewer tokens, or retry after midnight UTC",
        severity: Stays,
    }

    ADDRESS_FILES_STALLED = "TIM-P142" {
        name: "address_files_stalled",
        reason: "AddressFilesStalled",
        what: "An address's attachments cannot be copied to its other host.",
        why: "The other host is unreachable, runs an older version, has no attachment store or no quota left, or a file is lost or damaged.",
        meaning: "The files are on one host only, and a move away from that host waits.",
        remedy: "follow the advice in the message; to move without these files, run tim network join --only on the other host",
        severity: Stays,
    }

    STORAGE_BUDGET_USED = "TIM-P152" {
        name: "account_budget_used",
        reason: "AccountBudgetUsed",
        what: "The account has used up its storage budget.",
        why: "The messages, edits, reactions, notices and keys that it has sent would exceed limits.stored_bytes_per_account_max.",
        meaning: "Nothing was stored. The account can still receive, erase, leave and block.",
        remedy: "revoke some of the account's messages, set storage.retention, or raise the limit",
        severity: Stays,
    }

    ATTACHMENT_CEILING = "TIM-P153" {
        name: "attachment_ceiling",
        reason: "AttachmentCeilingReached",
        what: "The cluster has no space left for attachments.",
        why: "The files and reservations of all accounts would exceed attachments.total_bytes_max.",
        meaning: "The upload or copy is refused. Existing attachments stay.",
        remedy: "delete messages with attachments, set storage.retention, or raise the limit",
        severity: Stays,
    }

    MAILBOX_CEILING = "TIM-P154" {
        name: "mailbox_ceiling",
        reason: "MailboxCeilingReached",
        what: "The cluster has no space left for mailboxes.",
        why: "All mailboxes together would exceed mailboxes.total_bytes_max.",
        meaning: "The entry or mailbox was not stored. Fetching, trimming and deleting still work.",
        remedy: "send it again later, lower mailboxes.entry_days, or raise the limit",
        severity: Stays,
    }

    USAGE_BEING_COUNTED = "TIM-P155" {
        name: "usage_being_counted",
        reason: "UsageBeingCounted",
        what: "The node does not know yet whether there is space.",
        why: "Its estimate has reached a storage budget or ceiling, and the count that replaces the estimate has not finished.",
        meaning: "Nothing was stored.",
        remedy: "retry in a few seconds; if it persists, check the databases with tim status",
        severity: Retried,
    }

    INVITATION_CODE_REQUIRED = "TIM-P156" {
        name: "invitation_code_required",
        reason: "InvitationCodeRequired",
        what: "Registration needs an invitation code.",
        why: "accounts.registration is invitation or unset, and the request has no code.",
        meaning: "No account was created. Existing accounts log in as before.",
        remedy: "get a code from an administrator, who runs tim invitations create, and register with it on the chat page, with tim chat --invitation-code or with an SDK",
        severity: Stays,
    }

    INVITATION_CODE_INVALID = "TIM-P157" {
        name: "invitation_code_invalid",
        reason: "InvitationCodeInvalid",
        what: "The invitation code is not valid.",
        why: "It is mistyped, expired, revoked or used up, or belongs to another tenant or data centre.",
        meaning: "No account was created. The attempt counts as a failed login of the client's address.",
        remedy: "check the code or ask for a new one; if you have already registered with it, log in",
        severity: Stays,
    }

    REGISTRATION_CLOSED = "TIM-P158" {
        name: "registration_closed",
        reason: "RegistrationClosed",
        what: "Clients cannot register.",
        why: "accounts.registration is closed, or it is unset and a sign-on provider or a login callback decides who the users are.",
        meaning: "No account was created. Existing accounts log in as before.",
        remedy: "ask an administrator for an account, or sign up through the application",
        severity: Stays,
    }

    INVITATION_CODE_BUSY = "TIM-P159" {
        name: "invitation_code_busy",
        reason: "InvitationCodeBusy",
        what: "The invitation code's remaining uses are reserved.",
        why: "Other registrations with the code are in progress, or were interrupted less than a minute ago.",
        meaning: "No account was created, and the code was not used.",
        remedy: "retry in a minute",
        severity: Retried,
    }

    MESSAGE_ID_IN_USE = "TIM-P160" {
        name: "message_id_in_use",
        reason: "MessageIdInUse",
        what: "The ID of a streamed message already names another message.",
        why: "The account has stored a message with this ID in the conversation, with other content or as an interrupted stream.",
        meaning: "The new text was neither shown nor stored.",
        remedy: "edit the stored message, or stream the text with a new ID",
        severity: Stays,
    }

    JWT_REFUSED = "TIM-P161" {
        name: "wrong_token",
        reason: "JwtRefused",
        what: "The JSON Web Token is refused.",
        why: "Its signature is valid, but it has expired, a claim does not match accounts.jwt, or its user has no usable account. The message names the check. A token with an invalid signature gets 4115 without a reason.",
        meaning: "The client is not logged in.",
        remedy: "get a new token from the application's backend; if that fails too, correct the claim or the setting that the message names",
        severity: Stays,
    }

    NOT_FOR_BOTS = "TIM-P170" {
        name: "not_for_bots",
        reason: "NotForBots",
        what: "The operation is not available for a bot.",
        why: "A bot only answers friend requests and invitations, and takes part in its own conversations. It has no password or login token.",
        meaning: "Nothing was changed.",
        remedy: "ask an administrator to make the change, or use an ordinary account; see docs/how-to/bots.md",
        severity: Stays,
    }

    STREAM_STOPPED = "TIM-P180" {
        name: "stream_stopped",
        reason: "StreamStopped",
        what: "A reader has stopped the streamed message.",
        why: "An account in the conversation has sent stopMessage.",
        meaning: "The text so far is stored and marked as incomplete. Further pieces are refused.",
        remedy: "stop producing the text, and do not send it again",
        severity: Stays,
    }

    MENTION_RESTRICTED = "TIM-P181" {
        name: "mention_restricted",
        reason: "MentionRestricted",
        what: "Only the room's founder and managers can mention everyone.",
        why: "A leader has set tim.mention_everyone of the room to leaders.",
        meaning: "The message was neither stored nor delivered.",
        remedy: "mention accounts by their IDs, or ask a leader to send the message",
        severity: Stays,
    }

    CROSSES_TENANTS = "TIM-P182" {
        name: "crosses_tenants",
        reason: "CrossesTenants",
        what: "The request would relate two tenants.",
        why: "With tenants.enabled, an administrator can read and remove a relation between tenants, but not create or use one.",
        meaning: "Nothing was changed.",
        remedy: "name accounts and rooms of one tenant; if an account has the wrong domain, bind its name again",
        severity: Stays,
    }

    TENANT_SESSIONS_USED = "TIM-P194" {
        name: "tenant_sessions_used",
        reason: "TenantSessionsUsed",
        what: "The tenant has reached its session limit on this node.",
        why: "It has as many sessions there as quotas.sessions_max of its entry in tenants.list allows.",
        meaning: "The login is rejected. Open sessions and other tenants are not affected.",
        remedy: "retry the login later or on another node, or raise the limit",
        severity: Retried,
    }

    TENANT_NOT_LISTED = "TIM-P195" {
        name: "tenant_not_listed",
        reason: "TenantNotListed",
        what: "The cluster does not serve this domain.",
        why: "tenants.listed_only is set, and the domain is not in tenants.list.",
        meaning: "No account was created and no session was opened. The data of existing accounts is kept.",
        remedy: "check the domain, or ask an administrator to add it to tenants.list",
        severity: Stays,
    }

    SIGN_ON_REFUSED = "TIM-P210" {
        name: "sign_on_refused",
        reason: "SignOnRefused",
        what: "A sign-on was refused.",
        why: "Its request is invalid or has expired, the user must authenticate again, or the user may not enter.",
        meaning: "No credential was issued.",
        remedy: "sign on again, or ask an administrator for access",
        severity: Stays,
    }

    IDENTITY_OF_ANOTHER_USER = "TIM-P211" {
        name: "identity_of_another_user",
        reason: "IdentityOfAnotherUser",
        what: "A sign-on or JWT login was refused, because its account belongs to another user of the provider.",
        why: "The value of account_claim, such as an email address, has passed to a user with another sub.",
        meaning: "The account stays with its previous user.",
        remedy: "as an administrator, unlink the identity from that account; if both are the same person, then link it again",
        severity: Stays,
    }

    GUEST_UNCONFIRMED = "TIM-P212" {
        name: "guest_unconfirmed",
        reason: "GuestUnconfirmed",
        what: "A standby does not serve a user now, because it cannot rely on what the user's home has last confirmed.",
        why: "The home has been out of contact for longer than its federation.standby_outage_seconds, or the standby was restored and has not compared the user with the home yet.",
        meaning: "The device keeps its credential, and no message is lost.",
        remedy: "retry, or log in at the home; if the home is lost, replace it with the recovery key",
        severity: Retried,
    }

    KEY_LOGIN_REFUSED = "TIM-P213" {
        name: "key_login_refused",
        reason: "KeyLoginRefused",
        what: "A host of an address does not accept its recovery key as a login.",
        why: "The address or its account is blocked, or the account does not log in with a password that its home stores.",
        meaning: "The device was not added. The address and its messages are unchanged.",
        remedy: "log in to the account at the home, or ask its administrator; if the home is lost, replace it from an account on any cluster",
        severity: Stays,
    }

    HOME_REPLACED = "TIM-P214" {
        name: "home_replaced",
        reason: "HomeReplaced",
        what: "A device's credential for a standby has ended, and its address has a new home.",
        why: "The user has replaced the home on another device, which ends the credentials of all devices.",
        meaning: "The message names the new home. No message is lost.",
        remedy: "log in at the new home, or log in with the recovery key",
        severity: Stays,
    }

    ACCESS_BEING_WITHDRAWN = "TIM-P221" {
        name: "access_being_withdrawn",
        reason: "AccessBeingWithdrawn",
        what: "The account's access is being withdrawn.",
        why: "A forced logout, ban, new password or device removal revokes all JSON Web Tokens up to the end of its second, because their times have no fractions.",
        meaning: "The client is not logged in. A token that is issued a second later works.",
        remedy: "retry in a second, with a new token",
        severity: Retried,
    }

    TEMPORARY_PASSWORD_EXPIRED = "TIM-P222" {
        name: "temporary_password_expired",
        reason: "TemporaryPasswordExpired",
        what: "The temporary password has expired.",
        why: "Its user has not replaced it within accounts.passwords.temporary_seconds.",
        meaning: "The client is not logged in. A device that is still logged in can change the password.",
        remedy: "ask an administrator to set a new password",
        severity: Stays,
    }

    DAILY_BUDGET_USED = "TIM-P225" {
        name: "daily_budget_used",
        reason: "DailyBudgetUsed",
        what: "The account has used up its daily storage budget.",
        why: "The messages, edits, reactions, notices and keys that it has recently sent exceed limits.stored_bytes_per_account_per_day.",
        meaning: "Nothing was stored. The budget refills continuously. The account can still receive, erase, leave and block.",
        remedy: "send it again after the time in the error, or raise the limit; 0 turns it off, as for a run of tim bench",
        severity: Stays,
    }

    MESSAGE_TOO_LARGE = "TIM-P226" {
        name: "message_too_large",
        reason: "MessageTooLarge",
        what: "A message is too large.",
        why: "It exceeds limits.message_bytes_max.",
        meaning: "Nothing was stored. The connection stays open.",
        remedy: "split the message, send its content as an attachment, or raise the limit",
        severity: Stays,
    }

    PASSWORD_TOO_SHORT = "TIM-P227" {
        name: "password_too_short",
        reason: "PasswordTooShort",
        what: "A new password is too short.",
        why: "It has fewer characters than accounts.passwords.characters_min.",
        meaning: "Nothing was changed. Existing passwords keep working.",
        remedy: "choose a longer password",
        severity: Stays,
    }

    SLOW_MODE = "TIM-P235" {
        name: "slow_mode",
        reason: "SlowMode",
        what: "The room is in slow mode.",
        why: "Within the room's slowModeSeconds, the account has already sent a message, or five edits and reactions.",
        meaning: "Nothing was stored. The account can still revoke, and remove its reactions.",
        remedy: "send it again after the time in the error",
        severity: Stays,
    }

    TOO_MANY_WITHHELD = "TIM-P243" {
        name: "too_many_withheld",
        reason: "TooManyWithheld",
        what: "A page of history would pass over too many messages for other members.",
        why: "The room has a long run of messages whose visibleTo names other accounts.",
        meaning: "Nothing changed. The same request fails again.",
        remedy: "request a smaller page, or have the backend delete messages with visibleTo",
        severity: Stays,
    }

    NOT_FOR_GUESTS = "TIM-P245" {
        name: "not_for_guests",
        reason: "NotForGuests",
        what: "A guest cannot make this request.",
        why: "A token with a tim_guest claim can only attend and read the rooms that it names.",
        meaning: "Nothing changed.",
        remedy: "name the room in the token's tim_guest claim, or log in with an account",
        severity: Stays,
    }

    NO_AUDIENCE = "TIM-P246" {
        name: "no_audience",
        reason: "NoAudience",
        what: "No room with this ID or name has an audience.",
        why: "The room does not exist in the caller's domain, or its declaration sets no audience. A cluster with several data centres has none.",
        meaning: "The session does not attend the room.",
        remedy: "have the backend declare the room with an audience",
        severity: Stays,
    }

    BANNED_FROM_AUDIENCE = "TIM-P247" {
        name: "banned_from_audience",
        reason: "BannedFromAudience",
        what: "The account is banned from the room.",
        why: "A moderator or the backend has banned it.",
        meaning: "The session does not attend the room.",
        remedy: "ask the backend to lift the ban",
        severity: Stays,
    }

    NOT_ATTENDING = "TIM-P248" {
        name: "not_attending",
        reason: "NotAttending",
        what: "The session does not attend the room.",
        why: "It has not sent attend on this connection, or its attendance has ended.",
        meaning: "Nothing was read.",
        remedy: "send attend first",
        severity: Stays,
    }

    TOO_MANY_ATTENDED = "TIM-P249" {
        name: "too_many_attended",
        reason: "TooManyAttended",
        what: "The session attends too many rooms.",
        why: "It has reached limits.subscriptions_per_session_max.",
        meaning: "It still attends its other rooms.",
        remedy: "send stopAttending for another room",
        severity: Stays,
    }

    DEVICE_REMOVED = "TIM-P260" {
        name: "device_removed",
        reason: "DeviceRemoved",
        what: "This device was removed from its account.",
        why: "Another device or an administrator has removed it, perhaps because it is lost.",
        meaning: "The app layers, the chat page and tim chat erase the device's messages and keys.",
        remedy: "erase the account's data on this device, and log in as a new device",
        severity: Stays,
    }

    FILE_HOST_DOWN = "TIM-P273" {
        name: "file_host_down",
        reason: "FileHostDown",
        what: "The file is on a host that is down.",
        why: "A host of its sender does not respond or cannot read it, and no other host has a copy.",
        meaning: "The message is not affected. The file is lost only if that host never returns.",
        remedy: "retry when the host is back, or ask the sender to send the file again",
        severity: Retried,
    }
}
