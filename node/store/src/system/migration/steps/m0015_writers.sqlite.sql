CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_linked_identity (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_name_term (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    ordinal SMALLINT NOT NULL,
    term BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, ordinal)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_name_term_order ON tim_name_term (term, slot, subject, ordinal);

CREATE TABLE IF NOT EXISTS tim_name_scan (
    slot INT NOT NULL,
    scan BLOB NOT NULL,
    settings BLOB NOT NULL,
    changed_ms BIGINT NOT NULL,
    began_ms BIGINT NOT NULL,
    next_slot INT NOT NULL,
    complete SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, scan)
) WITHOUT ROWID;
