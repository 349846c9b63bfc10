CREATE TABLE IF NOT EXISTS tim_message_block (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    last_seq BIGINT NOT NULL,
    first_seq BIGINT NOT NULL,
    timestamp_ns BIGINT NOT NULL,
    kinds BIGINT NOT NULL,
    bytes INTEGER NOT NULL,
    kind SMALLINT NOT NULL,
    fingerprints BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, last_seq)
);
