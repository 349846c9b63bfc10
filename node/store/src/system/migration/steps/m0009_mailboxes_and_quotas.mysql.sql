CREATE TABLE IF NOT EXISTS tim_mailbox (
    slot INT NOT NULL,
    mailbox BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_mailbox_entry (
    slot INT NOT NULL,
    mailbox BINARY(16) NOT NULL,
    origin SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    size INT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox, origin, seq)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_remote_usage (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    item BINARY(16) NOT NULL,
    bytes BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, item)
) ENGINE=InnoDB;
