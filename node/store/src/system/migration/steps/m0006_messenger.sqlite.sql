CREATE TABLE IF NOT EXISTS tim_annotation (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    seq BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, seq)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_member_state (
    slot INT NOT NULL,
    conversation BLOB NOT NULL,
    account BLOB NOT NULL,
    pinned SMALLINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, conversation, account)
) WITHOUT ROWID;

CREATE TABLE IF NOT EXISTS tim_attachment (
    slot INT NOT NULL,
    account BLOB NOT NULL,
    attachment BLOB NOT NULL,
    size BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, account, attachment)
) WITHOUT ROWID;
