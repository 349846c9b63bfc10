// The responses of the admin API, as far as the console reads them. The OpenAPI document describes the fields.

export interface Cluster {
  clusterId: string;
  servedBy: string;
  health: Health;
  nodes: ClusterNode[];
  partitions: Partition[];
  databases: Database[];
  repartition: Repartition | null;
  dataCenter: { name: string; number: number; phase: string; peers: DataCenterPeer[] } | null;
  advice: Diagnosis[];
  rewind: Rewind | null;
  balance: Balance | null;
}

export interface Health {
  verdict: string;
  reason: string;
  meaning: string;
  code: string | null;
  serving: number;
  replicas: number;
}

export interface Balance {
  state: string;
  message: string;
  databases?: {
    name: string;
    percent: number;
    targetPercent: number;
    plannedPercent?: number;
    bytes: number;
    daysUntilFull?: number;
  }[];
  plan?: {
    id: string;
    bytes: number;
    seconds: number;
    moves: { from: number; until: number; source: string; target: string; bytes: number }[];
    layout: { from: number; database: string }[];
  };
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
  summary: {
    version: string;
    sessions: number;
    messagesPerSecond: number;
    problems: Diagnosis[];
    capacity: Diagnosis[];
    slowRequests: SlowRequest[];
  } | null;
}

export interface SlowRequest {
  name: string;
  detail: string;
  ageSeconds: number;
  durationMilliseconds: number;
  error: string | null;
  traceId: string;
  messageId: string | null;
  waits: { cause: string; place: string; durationMilliseconds: number }[];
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
  copiedPercent: number;
  rowsCopied: number;
  rowsEstimated: number;
  rowsPerSecond: number;
  rowsPerSecondLimit: number | null;
  etaSeconds: number | null;
  rollbackSeconds: number | null;
  cause: Diagnosis | null;
}

export interface Rewind {
  epoch: number;
  closed: boolean;
  cause: Diagnosis;
}

export interface Traffic {
  intervalSeconds: number;
  points: Point[];
  missingNodes: string[];
}

export interface Point {
  unixSeconds: number;
  messagesPerSecond: number;
  medianMillis: number | null;
  p99Millis: number | null;
}

export interface Permissions {
  name: string;
  role: string;
  tenant: string | null;
  tenantsEnabled: boolean;
  routes: string[];
}

export interface AccountState {
  domain: string;
  createdUnixMillis: number | null;
  blockedUntilUnixMillis?: number | null;
}

export interface Account extends AccountState {
  account: string;
  displayName?: string;
  handle?: string;
  deactivated?: boolean;
}

export interface Identity {
  id: string;
  issuer: string;
  subject: string;
}

export interface Device {
  id: string;
  resource?: string;
  bot: boolean;
  online: boolean;
  lastLoginUnixMillis: number;
  credentialExpiresUnixMillis?: number;
}

export interface Room {
  room: string;
  domain?: string;
  topic?: string;
  /** The console adds it from the list's `roomNames`. */
  declaredName?: string;
  founder?: string;
  private: boolean;
  closed: boolean;
  members: number;
  createdUnixMillis: number;
}

export interface RoomDetails extends Room {
  managers: string[];
  historyHidden: boolean;
  announcement: boolean;
  slowModeSeconds?: number;
  archived?: boolean;
  revision?: number;
  /** With `names=true`, the room's declared name by its ID. */
  roomNames?: Record<string, string>;
}

export interface Mute {
  account: string;
  untilUnixMillis: number;
}

export interface InvitationCode {
  id: string;
  note: string;
  uses: number;
  used: number;
  expiresUnixMillis: number;
}

export interface Report {
  id: string;
  kind: string;
  domain: string;
  reporter: string;
  account: string | null;
  accountName: string | null;
  accountDeleted: boolean;
  room: string | null;
  roomTopic: string | null;
  reason: string;
  comment: string;
  createdAtUnixMillis: number;
  message: ReportedMessage | null;
  resolution: { outcome: string; note: string; by: string; atUnixMillis: number } | null;
}

export interface ReportedMessage {
  mid: number | string;
  sentAtUnixMillis: number;
  text: string | null;
  truncated: boolean;
  encrypted: boolean;
  verified: boolean;
  attachment: boolean;
  editedAtUnixMillis: number | null;
  deletedBeforeReport: boolean;
  seenText: string | null;
}

export interface ReportedFile {
  name: string;
  mediaType: string;
  size: number;
  kept: boolean;
}

export type Page<Name extends string, Item> = Record<Name, Item[]> & {
  next?: string | null;
  roomNames?: Record<string, string>;
};

/** Every route that the console calls, with its response. Only an account's export reads conversations. */
export interface Routes {
  "GET /permissions": Permissions;
  "GET /cluster": Cluster;
  "GET /cluster/traffic": Traffic;
  "POST /cluster/rewind/acknowledge": unknown;
  /** With `name`, it has only `account`. */
  "GET /accounts": Page<"accounts", Account> & { account: string };
  "POST /accounts": { account: string };
  "GET /accounts/{account}": AccountState;
  "DELETE /accounts/{account}": unknown;
  "GET /accounts/{account}/export": { lines: string; next?: string };
  "GET /accounts/{account}/profile": {
    nickname?: string;
    name?: string;
    bot?: boolean;
    handle?: string;
    nameLocked?: boolean;
    deactivated?: boolean;
  };
  "PATCH /accounts/{account}/profile": unknown;
  "PUT /accounts/{account}/password": unknown;
  "GET /blocks": Page<"blocks", { account: string; untilUnixMillis: number }>;
  "PUT /accounts/{account}/block": unknown;
  "POST /accounts/{account}/message-erasure": { erased: number; next: string | null };
  "DELETE /accounts/{account}/block": unknown;
  "GET /deletions": Page<"deletions", unknown>;
  "GET /accounts/{account}/sessions": Page<"sessions", unknown>;
  "DELETE /accounts/{account}/sessions": unknown;
  "GET /accounts/{account}/identities": { identities: Identity[]; providers: string[]; withoutAuthTime?: string[] };
  "POST /accounts/{account}/identities": Identity;
  "DELETE /accounts/{account}/identities/{identity}": unknown;
  "GET /accounts/{account}/devices": Page<"devices", Device>;
  "DELETE /accounts/{account}/devices/{device}": unknown;
  "GET /accounts/{account}/rooms": Page<"rooms", string>;
  "DELETE /accounts/{account}/history/{peer}/{number}": unknown;
  "GET /bots": Page<"bots", Account>;
  "POST /bots": { account: string; token: string; webhookSecret?: string };
  "POST /accounts/{account}/bot-credentials": { token: string };
  "GET /accounts/{account}/webhook": { origin: string | null; paused: boolean };
  "PUT /accounts/{account}/webhook": { secret: string };
  "DELETE /accounts/{account}/webhook": unknown;
  "GET /rooms": Page<"rooms", Room>;
  "POST /rooms": { room: string };
  "GET /rooms/{room}": RoomDetails;
  "PATCH /rooms/{room}": unknown;
  "DELETE /rooms/{room}": unknown;
  "PATCH /rooms/{room}/settings": unknown;
  "GET /rooms/{room}/members": Page<"accounts", string> & { mutes?: Mute[] };
  "GET /rooms/{room}/invitations": Page<"accounts", string>;
  "PUT /rooms/{room}/members/{account}": unknown;
  "DELETE /rooms/{room}/members/{account}": unknown;
  "PUT /rooms/{room}/muted/{account}": unknown;
  "GET /rooms/{room}/banned": Page<"accounts", string>;
  "PUT /rooms/{room}/banned/{account}": unknown;
  "DELETE /rooms/{room}/banned/{account}": unknown;
  "DELETE /rooms/{room}/history/{number}": unknown;
  "GET /invitation-codes": Page<"codes", InvitationCode> & {
    registration: string;
    domain?: string;
    domains?: string[];
  };
  "POST /invitation-codes": { code: string };
  "DELETE /invitation-codes/{id}": unknown;
  "GET /reports": Page<"reports", Report>;
  "GET /reports/count": { open: number; more: boolean };
  "GET /reports/{report}/message": { exists: boolean; file: ReportedFile | null };
  "GET /reports/{report}/file": Blob;
  "PUT /reports/{report}/resolution": unknown;
}

/** The values of a route's placeholders. The others become its query. */
export type Parameters = Record<string, string | number | boolean | null | undefined>;

/** Builds a page from the parameters in the URL's fragment. */
export type View = (parameters: Record<string, string | undefined>) => Promise<HTMLElement[]>;
