CREATE TABLE IF NOT EXISTS tim_account_deletion (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    begun_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_trimmed (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;
