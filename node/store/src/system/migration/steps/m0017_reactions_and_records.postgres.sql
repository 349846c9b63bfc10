CREATE TABLE IF NOT EXISTS tim_founding (
    id SMALLINT NOT NULL,
    PRIMARY KEY (id)
);

CREATE TABLE IF NOT EXISTS tim_identity (
    id SMALLINT NOT NULL,
    cluster_identity BYTEA NOT NULL,
    is_copy SMALLINT NOT NULL,
    missing_files BIGINT NOT NULL,
    PRIMARY KEY (id)
);

CREATE TABLE IF NOT EXISTS tim_expiring_record (
    slot INTEGER NOT NULL,
    record BYTEA NOT NULL,
    kind SMALLINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, record, kind)
);

CREATE TABLE IF NOT EXISTS tim_storage_budget (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_file_usage (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    bytes BIGINT NOT NULL,
    files BIGINT NOT NULL,
    other_pending BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE TABLE IF NOT EXISTS tim_search_filter (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    first_seq BIGINT NOT NULL,
    stale SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, first_seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_search_filter_stale ON tim_search_filter (conversation, stale, first_seq) WHERE stale = 1;

CREATE TABLE IF NOT EXISTS tim_reaction (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    seq BIGINT NOT NULL,
    pseudonym BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq, pseudonym)
);

CREATE TABLE IF NOT EXISTS tim_routing_table (slot INTEGER NOT NULL, id BYTEA NOT NULL, sealed BYTEA NOT NULL, version BIGINT NOT NULL, PRIMARY KEY (slot, id));
