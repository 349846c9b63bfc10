CREATE TABLE IF NOT EXISTS tim_event (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    seq BIGINT NOT NULL,
    mid BIGINT NOT NULL,
    event BINARY(16) NOT NULL,
    content BIGINT NOT NULL,
    listed SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq),
    UNIQUE KEY tim_event_order (conversation, mid, event, listed)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_replica (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_owed (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    peer BINARY(16) NOT NULL,
    kind SMALLINT NOT NULL,
    first_seq BIGINT NOT NULL,
    last_seq BIGINT NOT NULL,
    since_ns BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, peer),
    UNIQUE KEY tim_owed_order (peer, kind, since_ns, subject)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_data_center (
    id SMALLINT NOT NULL PRIMARY KEY,
    record MEDIUMBLOB NOT NULL
) ENGINE=InnoDB;
