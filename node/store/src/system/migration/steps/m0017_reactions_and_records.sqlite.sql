CREATE TABLE IF NOT EXISTS tim_founding (
    id SMALLINT NOT NULL,
    PRIMARY KEY (id)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_identity (
    id SMALLINT NOT NULL,
    cluster_identity BLOB NOT NULL,
    is_copy SMALLINT NOT NULL,
    missing_files BIGINT NOT NULL,
    PRIMARY KEY (id)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_expiring_record (
    slot INT NOT NULL,
    record BLOB NOT NULL,
    kind SMALLINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, record, kind)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_storage_budget (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_file_usage (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    bytes BIGINT NOT NULL,
    files BIGINT NOT NULL,
    other_pending BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_search_filter (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    first_seq BIGINT NOT NULL,
    stale SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, first_seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_search_filter_stale ON tim_search_filter (conversation, stale, first_seq) WHERE stale = 1;

CREATE TABLE IF NOT EXISTS tim_reaction (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    seq BIGINT NOT NULL,
    pseudonym BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq, pseudonym)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_routing_table (slot INT NOT NULL, id BLOB NOT NULL, sealed BLOB NOT NULL, version BIGINT NOT NULL, PRIMARY KEY (slot, id)) WITHOUT ROWID;
