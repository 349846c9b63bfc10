CREATE TABLE IF NOT EXISTS tim_report (
    slot INT NOT NULL,
    report BLOB NOT NULL,
    account BLOB NOT NULL,
    accused BLOB NOT NULL,
    tenant BLOB NOT NULL,
    digest BLOB NOT NULL,
    resolved SMALLINT NOT NULL,
    created_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed BLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, report)
);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_queue ON tim_report (resolved, created_ms, report);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_tenant ON tim_report (tenant, resolved, created_ms, report);

CREATE UNIQUE INDEX IF NOT EXISTS tim_report_accused ON tim_report (accused, report);

CREATE TABLE IF NOT EXISTS tim_directory (
    slot INT NOT NULL,
    subject BLOB NOT NULL,
    kind SMALLINT NOT NULL,
    tenant BLOB NOT NULL,
    pending SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject)
) WITHOUT ROWID;

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_kind ON tim_directory (kind, slot, subject);

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_tenant ON tim_directory (tenant, slot, subject);

CREATE UNIQUE INDEX IF NOT EXISTS tim_directory_pending ON tim_directory (pending, slot, subject) WHERE pending > 0;
