// Queues messages and requests, and matches the server's responses to them. No I/O: the caller supplies the time.
//
// Each lane has one job in flight. For messages, the lane is the conversation, so a retry cannot reorder them.
// Requests share one lane, because responses carry no request ID. Those of command 98 do, so each has its own.

import { Code, outdatedMid, rejection, TimError } from "./errors.ts";
import { type Bytes, Command, encode, type Frame, type Payload } from "./wire.ts";

const RETRY_MS = 500;
const REQUESTS = "requests";
/** `rtype` of command 41. */
export const CHANGE_PASSWORD = 21;

/**
 * The server acknowledges a repeated login after it has processed the earlier frames. This marks the end of a
 * response that has any number of frames, including none.
 */
const BARRIER = encode(Command.Login, {});
/** A query waits for earlier writes, which the barrier does not. */
const FLUSH = encode(Command.Nodes, { ntype: 5, nodelist: [""] });

/**
 * - `message` ends with its echo, and is resent until then.
 * - `query` ends with the barrier, and is resent after a reconnect.
 * - `write` ends with an ack, and `silentWrite`, which has no ack on success, with the barrier. Neither is resent.
 * - `extension` ends with the response that has its ID, and is resent after a reconnect.
 */
export type JobKind = "message" | "query" | "write" | "silentWrite" | "extension";

export interface Request {
  kind: JobKind;
  command: number;
  payload: Payload & { rtype?: number; [field: string]: unknown };
  /** Set if it must not be sent after a rewind. */
  hasMid?: boolean;
}

interface Job extends Omit<Request, "payload"> {
  id?: Payload["id"];
  rtype?: number;
  lane: string;
  bytes: Bytes;
  deadline: number;
  notBefore: number;
  sent: boolean;
  /** Set if it has a `mid` from before a rewind. */
  isOutdated?: boolean;
  responses: Payload[];
  error?: TimError;
  settle: (result: Payload[] | TimError) => void;
}

export class Outbox {
  #jobs: Job[] = [];
  #lastRejection?: Payload;
  #capacity: number;
  #timeoutMs: number;

  constructor(capacity: number, timeoutMs: number) {
    this.#capacity = capacity;
    this.#timeoutMs = timeoutMs;
  }

  get hasCalls(): boolean {
    return this.#jobs.length > 0;
  }

  add({ kind, command, payload, hasMid }: Request, now: number, settle: Job["settle"]): void {
    if (this.#jobs.length >= this.#capacity) {
      settle(new TimError("queueFull", `${this.#capacity} calls are pending; await some, or raise outboxSize`));
      return;
    }
    const lane = laneOf(kind, payload);
    const [{ id, rtype }, bytes, deadline] = [payload, encode(command, payload), now + this.#timeoutMs];
    this.#jobs.push({
      kind,
      command,
      id,
      rtype,
      hasMid,
      lane,
      bytes,
      deadline,
      notBefore: 0,
      sent: false,
      responses: [],
      settle,
    });
  }

  /** Returns the frames to send now. Call it only while logged in. */
  flush(now: number): Bytes[] {
    this.#failOutdated();
    const lanes = new Set<string>();
    return this.#jobs.flatMap((job) => {
      // A rejection names only the ID, so messages that share one are not in flight together.
      const keys = job.kind === "message" ? [job.lane, `message ${job.id}`] : [job.lane];
      const isFirst = !keys.some((key) => lanes.has(key));
      for (const key of keys) lanes.add(key);
      if (!isFirst || job.sent || job.notBefore > now) return [];
      Object.assign(job, { sent: true, responses: [], error: undefined });
      if (job.kind === "silentWrite") return [job.bytes, FLUSH, BARRIER];
      return job.kind === "query" ? [job.bytes, BARRIER] : [job.bytes];
    });
  }

  /** The next time at which `expire` or `flush` has work, or infinity. */
  wakeAt(now: number): number {
    return this.#jobs.reduce(
      (at, job) => Math.min(at, job.deadline, job.notBefore > now ? job.notBefore : at),
      Infinity,
    );
  }

  /** Fails overdue jobs. Returns true if the connection must be replaced, since a late response would be mismatched. */
  expire(now: number): boolean {
    const overdue = this.#jobs.filter((job) => job.deadline <= now);
    for (const job of overdue) {
      const text = `no result within ${this.#timeoutMs} ms; ${job.error?.message ?? "check the connection"}`;
      this.#finish(job, new TimError("timeout", text, { code: job.error?.code, cause: job.error }));
    }
    return overdue.some((job) => job.sent && job.lane === REQUESTS);
  }

  /** Takes a message that this account sent. Returns whether it is the echo of a pending one. */
  echo(message: Payload): boolean {
    const job = this.#jobs.find((job) => job.kind === "message" && job.id === message.id);
    if (job) this.#finish(job, [message]);
    return job !== undefined;
  }

  /** Takes an ack or a query result. Returns the error if it is a rejection that matches no job. */
  respond({ command, payload }: Frame, now: number): TimError | undefined {
    const request = this.#jobs.find((job) => job.sent && job.lane === REQUESTS);
    if (command === Command.Extension) {
      // The rejection of a request that cannot be decoded has no ID. Requests are processed in order.
      const job = this.#jobs.find((job) => job.sent && job.kind === "extension" && job.id === (payload.id ?? job.id));
      if (job) this.#finish(job, payload.error ? rejection(payload) : [payload]);
    } else if (command !== Command.Ack) {
      request?.responses.push(payload);
    } else if (payload.timType === Command.Extension) {
      // Only a server that does not implement the command acknowledges it, and it does so in order.
      const job = this.#jobs.find((job) => job.sent && job.kind === "extension");
      if (job) this.#finish(job, payload.error?.code === Code.Invalid ? unsupported() : rejection(payload));
    } else if (
      request?.rtype === CHANGE_PASSWORD &&
      answers(payload, request) &&
      payload.t === undefined &&
      payload.error?.code === Code.Forbidden
    ) {
      // A wrong password is rejected twice, and the first ack names the cause.
      request.error = rejection(payload);
    } else if (payload.timType === Command.Login) {
      if (request) this.#finish(request, request.error ?? request.responses);
    } else if (!this.#isRepeatedRejection(payload)) {
      const error = payload.ok ? undefined : rejection(payload);
      const job = this.#jobs.find((job) => job.sent && answers(payload, job));
      if (!job) return error;
      job.error = job.kind === "write" ? (job.error ?? error) : error;
      if (job.kind === "message" && error?.temporary) Object.assign(job, { sent: false, notBefore: now + RETRY_MS });
      else if (job.kind === "write") this.#finish(job, job.error ?? [payload]);
      else if (job.kind === "message" && error) this.#finish(job, error);
    }
    return undefined;
  }

  /** Fails the jobs whose frame has this size, which the server does not accept. */
  rejectOversized(size: number, error: TimError): void {
    for (const job of this.#jobs.filter((job) => job.sent && job.bytes.length === size)) this.#finish(job, error);
  }

  disconnected(): void {
    for (const job of this.#jobs.filter((job) => job.sent)) {
      if (job.kind === "message" || job.kind === "query" || job.kind === "extension") job.sent = false;
      else
        this.#finish(job, new TimError("disconnected", "the connection was lost; the request may have taken effect"));
    }
  }

  /** Fails the jobs that have a `mid`. One in flight keeps its lane and gets its result, but is not resent. */
  rewound(): void {
    for (const job of this.#jobs) job.isOutdated = job.hasMid;
    this.#failOutdated();
  }

  close(error: TimError): void {
    for (const job of this.#jobs) this.#finish(job, error);
  }

  /** A request of command 98 has no lane to keep, and its response could describe another message. */
  #failOutdated(): void {
    for (const job of this.#jobs) {
      if (job.isOutdated && (!job.sent || job.kind === "extension")) this.#finish(job, outdatedMid());
    }
  }

  /** Room operations are rejected twice, the second time without `t`. */
  #isRepeatedRejection(ack: Payload): boolean {
    const last = this.#lastRejection;
    this.#lastRejection = ack.error && ack.timType === Command.Business && ack.t !== undefined ? ack : undefined;
    return last !== undefined && ack.t === undefined && ack.error?.info === last.error?.info;
  }

  #finish(job: Job, result: Payload[] | TimError): void {
    this.#jobs = this.#jobs.filter((other) => other !== job);
    job.settle(result);
  }
}

function laneOf(kind: JobKind, { id, toTid, roomTid }: Payload): string {
  if (kind === "message") return `to ${toTid?.node ?? roomTid?.node}`;
  return kind === "extension" ? `call ${id}` : REQUESTS;
}

const unsupported = () =>
  new TimError("unsupported", "the server lacks the messenger extension (command 98); upgrade it", {
    code: Code.Invalid,
  });

function answers(ack: Payload, job: Job): boolean {
  if (ack.timType !== job.command) return false;
  if (job.kind === "message") return ack.t2 === job.id;
  return job.command !== Command.Business || ack.t === undefined || ack.t === job.rtype;
}
