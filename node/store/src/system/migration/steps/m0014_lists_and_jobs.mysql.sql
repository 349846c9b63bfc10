CREATE TABLE IF NOT EXISTS tim_bot_webhook (
    slot INT NOT NULL,
    list BINARY(16) NOT NULL,
    bot BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, bot)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_invitation_code (
    slot INT NOT NULL,
    list BINARY(16) NOT NULL,
    code BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, list, code)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_segment_account (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    pseudonym BINARY(16) NOT NULL,
    last_seq BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, pseudonym, last_seq),
    UNIQUE KEY tim_segment_account_order (conversation, last_seq, pseudonym)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_segment_progress (
    slot INT NOT NULL,
    conversation BINARY(16) NOT NULL,
    up_to BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_job (
    job BINARY(16) NOT NULL,
    position VARBINARY(255) NOT NULL,
    due_ms BIGINT NOT NULL,
    skipped BIGINT NOT NULL,
    saved_ms BIGINT NOT NULL,
    PRIMARY KEY (job)
) ENGINE=InnoDB;
