CREATE TABLE IF NOT EXISTS tim_bot_webhook (
    slot INT NOT NULL,
    list BLOB NOT NULL,
    bot BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, bot)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_invitation_code (
    slot INT NOT NULL,
    list BLOB NOT NULL,
    code BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, code)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_segment_account (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    pseudonym BLOB NOT NULL,
    last_seq BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, pseudonym, last_seq)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_segment_account_order ON tim_segment_account (conversation, last_seq, pseudonym) WHERE version > 0;

CREATE TABLE IF NOT EXISTS tim_segment_progress (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_job (
    job BLOB NOT NULL,
    position BLOB NOT NULL,
    due_ms BIGINT NOT NULL,
    skipped BIGINT NOT NULL,
    saved_ms BIGINT NOT NULL,
    PRIMARY KEY (job)
) WITHOUT ROWID;
