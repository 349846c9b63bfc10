CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
);

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) WITHOUT ROWID;
