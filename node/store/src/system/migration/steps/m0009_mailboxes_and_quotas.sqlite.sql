CREATE TABLE IF NOT EXISTS tim_mailbox (
    slot INT NOT NULL,
    mailbox BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_mailbox_entry (
    slot INT NOT NULL,
    mailbox BLOB NOT NULL,
    origin SMALLINT NOT NULL,
    seq BIGINT NOT NULL,
    size INT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, mailbox, origin, seq)
);

CREATE TABLE IF NOT EXISTS tim_remote_usage (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    item BLOB NOT NULL,
    bytes BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, item)
) WITHOUT ROWID;
