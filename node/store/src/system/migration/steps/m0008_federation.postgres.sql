CREATE TABLE IF NOT EXISTS tim_host (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    hosted SMALLINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_host_hosted ON tim_host (hosted, account, slot) WHERE hosted = 1;

CREATE TABLE IF NOT EXISTS tim_peer (
    slot INTEGER NOT NULL,
    peer BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, peer)
);

CREATE TABLE IF NOT EXISTS tim_hosting_task (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    task BYTEA NOT NULL,
    kind SMALLINT NOT NULL,
    due_ms BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, task)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_hosting_task_due ON tim_hosting_task (due_ms, task);

CREATE TABLE IF NOT EXISTS tim_signed_event (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    event BYTEA NOT NULL,
    message BYTEA NOT NULL,
    erased SMALLINT NOT NULL,
    header BYTEA NOT NULL,
    body BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, event)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_signed_event_message ON tim_signed_event (message, conversation, erased, event);

CREATE TABLE IF NOT EXISTS tim_logged_record (
    slot INTEGER NOT NULL,
    conversation BYTEA NOT NULL,
    account BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
);
