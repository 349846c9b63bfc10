CREATE TABLE IF NOT EXISTS tim_event (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    seq BIGINT NOT NULL,
    mid BIGINT NOT NULL,
    event BLOB NOT NULL,
    content BIGINT NOT NULL,
    listed SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_event_order ON tim_event (conversation, mid, event, listed);

CREATE TABLE IF NOT EXISTS tim_replica (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_owed (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    peer BLOB NOT NULL,
    kind SMALLINT NOT NULL,
    first_seq BIGINT NOT NULL,
    last_seq BIGINT NOT NULL,
    since_ns BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, peer)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_owed_order ON tim_owed (peer, kind, since_ns, subject);

CREATE TABLE IF NOT EXISTS tim_data_center (
    id SMALLINT NOT NULL PRIMARY KEY,
    record BLOB NOT NULL
);
