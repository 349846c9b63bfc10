CREATE TABLE IF NOT EXISTS tim_binding (
    id SMALLINT NOT NULL PRIMARY KEY,
    cluster VARCHAR(64) COLLATE "C" NOT NULL,
    name VARCHAR(64) COLLATE "C" NOT NULL,
    key_check BYTEA NOT NULL,
    schema_minimum BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_bootstrap (
    id SMALLINT NOT NULL PRIMARY KEY,
    node VARCHAR(64) COLLATE "C" NOT NULL,
    raft_id BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_fence (
    from_slot INT NOT NULL PRIMARY KEY,
    to_slot INT NOT NULL,
    epoch BIGINT NOT NULL,
    state SMALLINT NOT NULL,
    closing BIGINT NOT NULL,
    moved_to VARCHAR(64) COLLATE "C",
    operation VARCHAR(64) COLLATE "C",
    moving_from INT NOT NULL,
    other VARCHAR(64) COLLATE "C",
    copying SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    closings BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_copy (
    operation VARCHAR(64) COLLATE "C" NOT NULL,
    table_code SMALLINT NOT NULL,
    slot INT NOT NULL,
    row_key BYTEA NOT NULL,
    rows_copied BIGINT NOT NULL,
    done SMALLINT NOT NULL,
    PRIMARY KEY (operation, table_code)
);

CREATE TABLE IF NOT EXISTS tim_account (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    credential BYTEA NOT NULL,
    profile BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_token (
    slot INTEGER NOT NULL,
    token BYTEA NOT NULL,
    expires_ms BIGINT NOT NULL,
    used SMALLINT NOT NULL,
    owner BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, token)
);

CREATE TABLE IF NOT EXISTS tim_account_conversation (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    conversation BYTEA NOT NULL,
    listed SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, conversation)
);

CREATE TABLE IF NOT EXISTS tim_conversation (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    head BIGINT NOT NULL,
    last_timestamp_ns BIGINT NOT NULL,
    relations SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
);

CREATE TABLE IF NOT EXISTS tim_member (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    account BYTEA NOT NULL,
    class SMALLINT NOT NULL,
    position BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account, class)
);

CREATE TABLE IF NOT EXISTS tim_message (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    lane SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    message BYTEA NOT NULL,
    client_key BYTEA,
    kind SMALLINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, lane, seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_message_key ON tim_message (conversation, message);

CREATE UNIQUE INDEX IF NOT EXISTS tim_message_client ON tim_message (conversation, client_key) WHERE client_key IS NOT NULL;

CREATE TABLE IF NOT EXISTS tim_account_block (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    until_ms BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_room (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
);

CREATE TABLE IF NOT EXISTS tim_room_member (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    account BYTEA NOT NULL,
    standing SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
);

CREATE TABLE IF NOT EXISTS tim_change (
    slot INTEGER NOT NULL,
    table_code SMALLINT NOT NULL,
    row_key BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, table_code, row_key)
);
