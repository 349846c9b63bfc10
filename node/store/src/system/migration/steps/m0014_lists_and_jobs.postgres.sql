CREATE TABLE IF NOT EXISTS tim_bot_webhook (
    slot INTEGER NOT NULL,
    list BYTEA NOT NULL,
    bot BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, bot)
);

CREATE TABLE IF NOT EXISTS tim_invitation_code (
    slot INTEGER NOT NULL,
    list BYTEA NOT NULL,
    code BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, code)
);

CREATE TABLE IF NOT EXISTS tim_segment_account (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    pseudonym BYTEA NOT NULL,
    last_seq BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, pseudonym, last_seq)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_segment_account_order ON tim_segment_account (conversation, last_seq, pseudonym) WHERE version > 0;

CREATE TABLE IF NOT EXISTS tim_segment_progress (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
);

CREATE TABLE IF NOT EXISTS tim_job (
    job BYTEA NOT NULL,
    position BYTEA NOT NULL,
    due_ms BIGINT NOT NULL,
    skipped BIGINT NOT NULL,
    saved_ms BIGINT NOT NULL,
    PRIMARY KEY (job)
);

CREATE INDEX IF NOT EXISTS tim_timeline_mark ON tim_timeline (mark);
