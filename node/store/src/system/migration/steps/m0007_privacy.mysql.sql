CREATE TABLE IF NOT EXISTS tim_grant (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    session BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    seq BIGINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, session, account),
    UNIQUE KEY tim_grant_entry (conversation, seq, session, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_key_epoch (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    key_epoch BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_account_keys (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    pending SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    record MEDIUMBLOB NOT NULL,
    vault MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account),
    UNIQUE KEY tim_account_keys_pending (pending, slot, account)
) ENGINE=InnoDB;
CREATE TABLE IF NOT EXISTS tim_push (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    device BINARY(16) NOT NULL,
    queue SMALLINT NOT NULL,
    due_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, device),
    UNIQUE KEY tim_push_due (queue, due_ms, device)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_storage_key (
    id SMALLINT NOT NULL PRIMARY KEY,
    required BIGINT NOT NULL,
    active BIGINT NOT NULL,
    completed BIGINT NOT NULL,
    table_code SMALLINT NOT NULL,
    last_slot BIGINT NOT NULL,
    last_key VARBINARY(64) NOT NULL
) ENGINE=InnoDB;
