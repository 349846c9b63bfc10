CREATE TABLE IF NOT EXISTS tim_account_deletion (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    begun_ms BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_trimmed (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
);
