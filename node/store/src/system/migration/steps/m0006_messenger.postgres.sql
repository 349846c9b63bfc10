CREATE TABLE IF NOT EXISTS tim_annotation (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    seq BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq)
);

CREATE TABLE IF NOT EXISTS tim_member_state (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    account BYTEA NOT NULL,
    pinned SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
);

CREATE TABLE IF NOT EXISTS tim_attachment (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    attachment BYTEA NOT NULL,
    size BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, attachment)
);
