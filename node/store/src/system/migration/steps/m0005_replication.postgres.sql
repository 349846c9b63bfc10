CREATE TABLE IF NOT EXISTS tim_event (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    seq BIGINT NOT NULL,
    mid BIGINT NOT NULL,
    event BYTEA NOT NULL,
    content BIGINT NOT NULL,
    listed SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_event_order ON tim_event (conversation, mid, event, listed);

CREATE TABLE IF NOT EXISTS tim_replica (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
);

CREATE TABLE IF NOT EXISTS tim_owed (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    peer BYTEA NOT NULL,
    kind SMALLINT NOT NULL,
    first_seq BIGINT NOT NULL,
    last_seq BIGINT NOT NULL,
    since_ns BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, peer)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_owed_order ON tim_owed (peer, kind, since_ns, subject);

CREATE TABLE IF NOT EXISTS tim_data_center (
    id SMALLINT NOT NULL PRIMARY KEY,
    record BYTEA NOT NULL
);
