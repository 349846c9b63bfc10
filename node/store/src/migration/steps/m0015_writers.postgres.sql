CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INTEGER NOT NULL,
    account BYTEA NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
);
