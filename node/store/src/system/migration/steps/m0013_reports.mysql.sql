CREATE TABLE IF NOT EXISTS tim_report (
    slot INT NOT NULL,
    report BINARY(16) NOT NULL,
    account BINARY(16) NOT NULL,
    accused BINARY(16) NOT NULL,
    tenant BINARY(16) NOT NULL,
    digest BINARY(16) NOT NULL,
    resolved SMALLINT NOT NULL,
    created_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    sealed MEDIUMBLOB NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, report),
    UNIQUE KEY tim_report_queue (resolved, created_ms, report),
    UNIQUE KEY tim_report_tenant (tenant, resolved, created_ms, report),
    UNIQUE KEY tim_report_accused (accused, report)
) ENGINE=InnoDB;

CREATE TABLE IF NOT EXISTS tim_directory (
    slot INT NOT NULL,
    subject BINARY(16) NOT NULL,
    kind SMALLINT NOT NULL,
    tenant BINARY(16) NOT NULL,
    pending SMALLINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (slot, subject),
    UNIQUE KEY tim_directory_kind (kind, slot, subject),
    UNIQUE KEY tim_directory_tenant (tenant, slot, subject),
    UNIQUE KEY tim_directory_pending (pending, slot, subject)
) ENGINE=InnoDB;
