CREATE TABLE IF NOT EXISTS tim_grant (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    session BLOB NOT NULL,
    account BLOB NOT NULL,
    seq BIGINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, session, account)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_grant_entry ON tim_grant (conversation, seq, session, account);

CREATE TABLE IF NOT EXISTS tim_key_epoch (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    key_epoch BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_account_keys (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    pending SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    record BLOB NOT NULL,
    vault BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_account_keys_pending ON tim_account_keys (pending, slot, account) WHERE pending = 1;
CREATE TABLE IF NOT EXISTS tim_push (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    device BLOB NOT NULL,
    queue SMALLINT NOT NULL,
    due_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, device)
) WITHOUT ROWID;
CREATE UNIQUE INDEX IF NOT EXISTS tim_push_due ON tim_push (queue, due_ms, device);

CREATE TABLE IF NOT EXISTS tim_storage_key (
    id SMALLINT NOT NULL PRIMARY KEY,
    required BIGINT NOT NULL,
    active BIGINT NOT NULL,
    completed BIGINT NOT NULL,
    table_code SMALLINT NOT NULL,
    last_slot BIGINT NOT NULL,
    last_key BLOB NOT NULL
);
