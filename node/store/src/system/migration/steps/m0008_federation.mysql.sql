CREATE TABLE IF NOT EXISTS tim_host (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    hosted SMALLINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account),
    UNIQUE KEY tim_host_hosted (hosted, account, slot)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_peer (
    slot INT NOT NULL,
    peer BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, peer)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_hosting_task (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    task BINARY(16) NOT NULL,
    kind SMALLINT NOT NULL,
    due_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject, task),
    UNIQUE KEY tim_hosting_task_due (due_ms, task)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_signed_event (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    event BINARY(16) NOT NULL,
    message BINARY(16) NOT NULL,
    erased SMALLINT NOT NULL,
    header MEDIUMBLOB NOT NULL,
    body MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, event),
    UNIQUE KEY tim_signed_event_message (message, conversation, erased, event)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_logged_record (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) ENGINE=InnoDB;
