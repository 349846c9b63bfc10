CREATE TABLE IF NOT EXISTS tim_founding (
    id SMALLINT NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_identity (
    id SMALLINT NOT NULL,
    cluster_identity BINARY(16) NOT NULL,
    is_copy SMALLINT NOT NULL,
    missing_files BIGINT NOT NULL,
    PRIMARY KEY (id)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_expiring_record (
    slot INT NOT NULL,
    record BINARY(16) NOT NULL,
    kind SMALLINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, record, kind)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_storage_budget (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_file_usage (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    bytes BIGINT NOT NULL,
    files BIGINT NOT NULL,
    other_pending BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_search_filter (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    first_seq BIGINT NOT NULL,
    stale SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, first_seq),
    UNIQUE KEY tim_search_filter_stale (conversation, stale, first_seq)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_reaction (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    seq BIGINT NOT NULL,
    pseudonym BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq, pseudonym)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_routing_table (slot INT NOT NULL, id BINARY(16) NOT NULL, sealed MEDIUMBLOB NOT NULL, version BIGINT NOT NULL, PRIMARY KEY (slot, id)) ENGINE=InnoDB;
