CREATE TABLE IF NOT EXISTS tim_binding (
    id SMALLINT NOT NULL PRIMARY KEY,
    cluster VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    name VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    key_check VARBINARY(64) NOT NULL,
    schema_minimum BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_bootstrap (
    id SMALLINT NOT NULL PRIMARY KEY,
    node VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    raft_id BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_fence (
    from_slot INT NOT NULL PRIMARY KEY,
    to_slot INT NOT NULL,
    epoch BIGINT NOT NULL,
    state SMALLINT NOT NULL,
    closing BIGINT NOT NULL,
    moved_to VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    operation VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    moving_from INT NOT NULL,
    other VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin,
    copying SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    closings BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_copy (
    operation VARCHAR(64) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL,
    table_code SMALLINT NOT NULL,
    slot INT NOT NULL,
    row_key VARBINARY(64) NOT NULL,
    rows_copied BIGINT NOT NULL,
    done SMALLINT NOT NULL,
    PRIMARY KEY (operation, table_code)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_account (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    credential MEDIUMBLOB NOT NULL,
    profile MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_token (
    slot INT NOT NULL,
    token BINARY(16) NOT NULL,
    expires_ms BIGINT NOT NULL,
    used SMALLINT NOT NULL,
    owner MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, token)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_account_conversation (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    conversation BINARY(16) NOT NULL,
    listed SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_conversation (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    head BIGINT NOT NULL,
    last_timestamp_ns BIGINT NOT NULL,
    relations SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_member (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    class SMALLINT NOT NULL,
    position BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account, class)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_message (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    lane SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    message BINARY(16) NOT NULL,
    client_key BINARY(16),
    kind SMALLINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, lane, seq),
    UNIQUE KEY tim_message_key (conversation, message),
    UNIQUE KEY tim_message_client (conversation, client_key)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_account_block (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    until_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_room (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_room_member (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    standing SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_change (
    slot INT NOT NULL,
    table_code SMALLINT NOT NULL,
    row_key VARBINARY(64) NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, table_code, row_key)
) ENGINE=InnoDB;
