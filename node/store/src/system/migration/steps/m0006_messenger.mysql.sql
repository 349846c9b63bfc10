CREATE TABLE IF NOT EXISTS tim_annotation (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    seq BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_member_state (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    pinned SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_attachment (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    attachment BINARY(16) NOT NULL,
    size BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, attachment)
) ENGINE=InnoDB;
