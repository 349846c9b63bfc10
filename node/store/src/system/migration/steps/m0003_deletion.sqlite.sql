CREATE TABLE IF NOT EXISTS tim_account_deletion (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    begun_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_trimmed (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;
