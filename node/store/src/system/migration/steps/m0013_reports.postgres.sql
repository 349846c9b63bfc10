CREATE TABLE IF NOT EXISTS tim_report (
    slot INTEGER NOT NULL,
    report BYTEA NOT NULL,
    account BYTEA NOT NULL,
    accused BYTEA NOT NULL,
    tenant BYTEA NOT NULL,
    digest BYTEA NOT NULL,
    resolved SMALLINT NOT NULL,
    created_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed BYTEA NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, report)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_queue ON tim_report (resolved, created_ms, report);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_tenant ON tim_report (tenant, resolved, created_ms, report);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_accused ON tim_report (accused, report);

CREATE TABLE IF NOT EXISTS tim_directory (
    slot INTEGER NOT NULL,
    subject BYTEA NOT NULL,
    kind SMALLINT NOT NULL,
    tenant BYTEA NOT NULL,
    pending SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_kind ON tim_directory (kind, slot, subject);

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_tenant ON tim_directory (tenant, slot, subject);

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_pending ON tim_directory (pending, slot, subject) WHERE pending > 0;
