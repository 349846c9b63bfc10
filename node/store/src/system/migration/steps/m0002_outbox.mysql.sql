CREATE TABLE IF NOT EXISTS tim_outbox (
    slot INT NOT NULL,
    event BINARY(16) NOT NULL,
    target SMALLINT NOT NULL,
    sent SMALLINT NOT NULL,
    made_ns BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, event),
    UNIQUE KEY tim_outbox_order (target, sent, made_ns, event)
) ENGINE=InnoDB;
