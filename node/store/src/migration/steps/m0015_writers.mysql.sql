CREATE TABLE IF NOT EXISTS tim_writer (
    node VARCHAR(255) CHARACTER SET ascii NOT NULL PRIMARY KEY,
    process BIGINT NOT NULL,
    state BIGINT NOT NULL,
    mark BIGINT NOT NULL
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_name_vote (
    slot INT NOT NULL,
    account BINARY(16) NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account)
) ENGINE=InnoDB;
