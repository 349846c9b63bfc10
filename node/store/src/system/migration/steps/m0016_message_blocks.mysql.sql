CREATE TABLE IF NOT EXISTS tim_message_block (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    last_seq BIGINT NOT NULL,
    first_seq BIGINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    kinds BIGINT NOT NULL,
    bytes INT NOT NULL,
    kind SMALLINT NOT NULL,
    fingerprints MEDIUMBLOB NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, last_seq)
) ENGINE=InnoDB;
