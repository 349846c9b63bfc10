// The body of GET /api/v1/cluster. The fields are documented in ../src/overview.rs.

export interface Cluster {
  clusterId: string;
  servedBy: string;
  nodes: ClusterNode[];
  partitions: Partition[];
  databases: Database[];
  repartition: Repartition | null;
  dataCenter: { name: string; number: number; phase: string; peers: DataCenterPeer[] } | null;
  /** Missing on nodes before 0.4.0. */
  advice?: Diagnosis[];
}

export interface DataCenterPeer {
  name: string;
  number: number;
  state: string;
  sinceUnixMs: number;
  owed: number;
  oldestOwedSeconds: number;
  filesMissing: number;
  clockOffsetMs: number | null;
  cause: Diagnosis | null;
}

export interface ClusterNode {
  name: string;
  state: string;
  leader: boolean;
  summary: { version: string; sessions: number; messagesPerSecond: number; problems: Diagnosis[] } | null;
}

export interface Diagnosis {
  code: string;
  detail: string;
  remedy: string | null;
}

export interface Partition {
  from: number;
  until: number;
  database: string;
}

export interface Database {
  name: string;
  engine: string;
  reachable: boolean;
  sizeBytes: number | null;
}

export interface Repartition {
  id: string;
  operation: string;
  phase: string;
  running: boolean;
  paused: boolean;
  from: number;
  until: number;
  source: string;
  target: string;
  percent: number;
  rowsCopied: number;
  rowsEstimated: number;
  rowsPerSecond: number;
  rowsPerSecondLimit: number | null;
  etaSeconds: number | null;
  rollbackSeconds: number | null;
  cause: Diagnosis | null;
}
