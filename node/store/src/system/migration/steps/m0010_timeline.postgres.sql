CREATE TABLE IF NOT EXISTS tim_timeline (
    id SMALLINT NOT NULL PRIMARY KEY,
    server VARCHAR(64) NOT NULL,
    synchronous BIGINT NOT NULL,
    mark BIGINT NOT NULL,
    marked_ms BIGINT NOT NULL,
    rewind_epoch BIGINT NOT NULL,
    rewind_cause BIGINT NOT NULL,
    intact_ms BIGINT NOT NULL,
    repaired_epoch BIGINT NOT NULL,
    repair_since_ms BIGINT NOT NULL,
    repair_slot BIGINT NOT NULL,
    retained_epoch BIGINT NOT NULL DEFAULT 0
);
