CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_linked_identity (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject)
);

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_name_term (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    ordinal SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, ordinal)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_name_term_order ON tim_name_term (term, slot, subject, ordinal);

CREATE TABLE IF NOT EXISTS tim_name_scan (
    slot INTEGER NOT NULL,
    scan BYTEA NOT NULL,
    settings BYTEA NOT NULL,
    changed_ms BIGINT NOT NULL,
    began_ms BIGINT NOT NULL,
    next_slot INTEGER NOT NULL,
    complete SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, scan)
);
