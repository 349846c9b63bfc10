CREATE TABLE IF NOT EXISTS tim_host (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    hosted SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_host_hosted ON tim_host (hosted, account, slot) WHERE hosted = 1;

CREATE TABLE IF NOT EXISTS tim_peer (
    slot INT NOT NULL,
    peer BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, peer)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_hosting_task (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    task BLOB NOT NULL,
    kind SMALLINT NOT NULL,
    due_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, task)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_hosting_task_due ON tim_hosting_task (due_ms, task);

CREATE TABLE IF NOT EXISTS tim_signed_event (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    event BLOB NOT NULL,
    message BLOB NOT NULL,
    erased SMALLINT NOT NULL,
    header BLOB NOT NULL,
    body BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, event)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_signed_event_message ON tim_signed_event (message, conversation, erased, event);

CREATE TABLE IF NOT EXISTS tim_logged_record (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    account BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) WITHOUT ROWID;
