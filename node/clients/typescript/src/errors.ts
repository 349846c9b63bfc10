import type { Command, Payload } from "./wire.ts";

/** Common values of `TimError.code`. docs/reference/errors.md lists all of them. */
export const Code = {
  Exists: 4101,
  WrongPassword: 4102,
  Invalid: 4104,
  Forbidden: 4105,
  UnknownAccount: 4106,
  Disabled: 4107,
  Dissolved: 4108,
  NotFound: 4109,
  Blocked: 4110,
  Limit: 4111,
  Token: 4115,
  Repeated: 4117,
  Database: 5103,
  Overloaded: 5104,
} as const;

/** After `timeout`, `disconnected` and `closed`, a request that was already sent may still take effect. */
export type ErrorKind =
  | "rejected"
  | "unsupported"
  | "timeout"
  | "disconnected"
  | "closed"
  | "loggedOut"
  | "queueFull"
  | "handler"
  | "encryption";

export class TimError extends Error {
  override readonly name = "TimError";
  readonly kind: ErrorKind;
  /** The server's four-digit code. */
  readonly code?: number;
  /** The server's catalogue code, which `tim explain` describes. */
  readonly timCode?: string;
  /** The HTTP status of a rejected upload or download. */
  readonly status?: number;
  /** The cause of an `encryption` error, such as `identityChanged`, or `rewind` for a call whose `mid` is outdated. */
  readonly reason?: string;
  /** The account that an `encryption` error is about, or that has stopped a streamed message. */
  readonly account?: string;
  /** How long a room's slow mode (`TIM-P235`) still refuses this account's messages. */
  readonly retryAfterMs?: number;

  constructor(
    kind: ErrorKind,
    message: string,
    options: Partial<Pick<TimError, "code" | "status" | "reason" | "account" | "cause">> = {},
  ) {
    super(message, options);
    this.kind = kind;
    this.code = options.code;
    this.status = options.status;
    this.reason = options.reason;
    this.account = options.account;
    this.timCode = /^TIM-[A-Z]\d{3}/.exec(message)?.[0];
    this.retryAfterMs = Number(/^TIM-P235 .*try again in (\d+) ms/.exec(message)?.[1]) || undefined;
  }

  /** Whether the server may accept the same request later. */
  get temporary(): boolean {
    return this.status === 503 || (this.code !== undefined && this.code >= 5102 && this.code <= 5105);
  }
}

/** Whether another device or an administrator has removed this device, which should then erase the account's data. */
export const isDeviceRemoved = (error?: TimError) => error?.timCode === "TIM-P260";

export const isOutage = ({ temporary, kind }: TimError) => temporary || kind === "disconnected" || kind === "timeout";

/** Not `disconnected`, because applications repeat such calls. */
export function outdatedMid(): TimError {
  const text =
    "the server's database was rewound, so this call's mid may name another message; reload the history before you repeat it";
  return new TimError("rejected", text, { reason: "rewind" });
}

/** What the server responds to a piece after a reader's stop. */
export const streamStopped = (account: string) =>
  new TimError("rejected", "TIM-P180 a reader has stopped the streamed message; do not send the remaining text", {
    code: Code.Limit,
    account,
  });

/** Importing the value would make a cycle. */
const LOGIN: typeof Command.Login = 16;

export function rejection({ error, timType }: Payload): TimError {
  let text = error?.info ?? "the server rejected the request";
  // Servers send only upstream tim's text for these.
  if (timType === LOGIN && text === "permission denied") text += ": the name or password is wrong";
  return new TimError("rejected", text, { code: error?.code });
}
