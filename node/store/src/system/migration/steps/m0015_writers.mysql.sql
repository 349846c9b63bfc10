CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) CHARACTER SET ascii NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_linked_identity (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_name_term (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    ordinal SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, ordinal),
    UNIQUE KEY tim_name_term_order (term, slot, subject, ordinal)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_name_scan (
    slot INT NOT NULL,
    scan BINARY(16) NOT NULL,
    settings BINARY(16) NOT NULL,
    changed_ms BIGINT NOT NULL,
    began_ms BIGINT NOT NULL,
    next_slot INT NOT NULL,
    complete SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, scan)
) ENGINE=InnoDB;
