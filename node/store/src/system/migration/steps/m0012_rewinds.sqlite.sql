CREATE TABLE IF NOT EXISTS tim_rewind (
    id SMALLINT NOT NULL PRIMARY KEY,
    records TEXT NOT NULL,
    switchover_until_ms BIGINT NOT NULL
);
