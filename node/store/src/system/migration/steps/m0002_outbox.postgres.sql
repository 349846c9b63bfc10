CREATE TABLE IF NOT EXISTS tim_outbox (
    slot INTEGER NOT NULL,
    event BYTEA NOT NULL,
    target SMALLINT NOT NULL,
    sent SMALLINT NOT NULL,
    made_ns BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, event)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_outbox_order ON tim_outbox (target, sent, made_ns, event);
