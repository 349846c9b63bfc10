CREATE TABLE IF NOT EXISTS tim_binding (
    id SMALLINT NOT NULL PRIMARY KEY,
    cluster TEXT NOT NULL,
    name TEXT NOT NULL,
    key_check BLOB NOT NULL,
    schema_minimum BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_bootstrap (
    id SMALLINT NOT NULL PRIMARY KEY,
    node TEXT NOT NULL,
    raft_id BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_fence (
    from_slot INT NOT NULL PRIMARY KEY,
    to_slot INT NOT NULL,
    epoch BIGINT NOT NULL,
    state SMALLINT NOT NULL,
    closing BIGINT NOT NULL,
    moved_to TEXT,
    operation TEXT,
    moving_from INT NOT NULL,
    other TEXT,
    copying SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    closings BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_copy (
    operation TEXT NOT NULL,
    table_code SMALLINT NOT NULL,
    slot INT NOT NULL,
    row_key BLOB NOT NULL,
    rows_copied BIGINT NOT NULL,
    done SMALLINT NOT NULL,
    PRIMARY KEY (operation, table_code)
);

CREATE TABLE IF NOT EXISTS tim_account (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    credential BLOB NOT NULL,
    profile BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_token (
    slot INT NOT NULL,
    token BLOB NOT NULL,
    expires_ms BIGINT NOT NULL,
    used SMALLINT NOT NULL,
    owner BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, token)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_account_conversation (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    conversation BLOB NOT NULL,
    listed SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_conversation (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    head BIGINT NOT NULL,
    last_timestamp_ns BIGINT NOT NULL,
    relations SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_member (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    account BLOB NOT NULL,
    class SMALLINT NOT NULL,
    position BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account, class)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_message (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    lane SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    message BLOB NOT NULL,
    client_key BLOB,
    kind SMALLINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, lane, seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_message_key ON tim_message (conversation, message) WHERE client_key IS NULL;

CREATE UNIQUE INDEX IF NOT EXISTS tim_message_client ON tim_message (conversation, client_key) WHERE client_key IS NOT NULL;

CREATE TABLE IF NOT EXISTS tim_account_block (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    until_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_room (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_room_member (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    account BLOB NOT NULL,
    standing SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_change (
    slot INT NOT NULL,
    table_code SMALLINT NOT NULL,
    row_key BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, table_code, row_key)
) WITHOUT ROWID;
