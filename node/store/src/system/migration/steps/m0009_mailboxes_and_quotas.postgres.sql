CREATE TABLE IF NOT EXISTS tim_mailbox (
    slot INTEGER NOT NULL,
    mailbox BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox)
);

CREATE TABLE IF NOT EXISTS tim_mailbox_entry (
    slot INTEGER NOT NULL,
    mailbox BYTEA NOT NULL,
    origin SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    size INTEGER NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox, origin, seq)
);

CREATE TABLE IF NOT EXISTS tim_remote_usage (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    item BYTEA NOT NULL,
    bytes BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, item)
);
