// Keeps the connection attending one room for as long as that is wanted.

import { backoffMs } from "../backoff.ts";
import type { TimError } from "../errors.ts";
import type { AttendedRoom } from "../extension.ts";
import type { Context } from "./context.ts";
import { BACKOFF_MS, isTransient } from "./retry.ts";

/** The refusals that have the same cause as an `attendanceEnded`. */
const REASONS: Record<string, string> = { "TIM-P246": "withdrawn", "TIM-P247": "banned" };

interface Listener {
  /** The room's frames arrive from now on, and earlier ones may be missing. */
  admitted(room: AttendedRoom): void;
  /** No frames arrive, for now or for good. */
  ended(): void;
  changed(): void;
}

export class Attendance {
  room?: AttendedRoom;
  ended?: string;
  /** Why the latest request has failed. */
  error?: Error;
  #context: Context;
  #name: string;
  #listener: Listener;
  #isWanted = false;
  /** The login in which the server sends all of the room's frames, or 0. */
  #login = 0;
  /** Whether a request has to be sent. */
  #isDue = false;
  #isRunning = false;
  /** The reasons of the ends that have overtaken the response to `attend`, by room. Only it tells the room's ID. */
  #earlyEnds?: Map<string, string>;
  #failures = 0;
  #retry?: ReturnType<typeof setTimeout>;

  constructor(context: Context, name: string, listener: Listener) {
    this.#context = context;
    this.#name = name;
    this.#listener = listener;
  }

  get isWanted(): boolean {
    return this.#isWanted;
  }

  /** Like the context's, but 0 while the room is not attended. */
  get login(): number {
    return this.#login === this.#context.login() ? this.#login : 0;
  }

  want(isWanted: boolean): void {
    this.#isWanted = isWanted;
    this.reopen();
    if (!isWanted) this.renew();
  }

  /** Like `restart`, but also after an end. */
  reopen(): void {
    this.ended = this.error = undefined;
    this.restart();
  }

  /** Call it when frames may have been missed, and when the connection's state changes. */
  restart(): void {
    this.#login = 0;
    clearTimeout(this.#retry);
    if (this.#isWanted) this.renew();
    this.#listener.changed();
  }

  /** Fetches the room's details again, or stops attending it if it is not wanted. */
  renew(): void {
    this.#isDue = true;
    void this.#run();
  }

  setViewers(viewers: number): void {
    this.room &&= { ...this.room, viewers };
    this.#listener.changed();
  }

  /** Takes the `attendanceEnded` of any room. */
  roomEnded(room: string, reason: string): void {
    this.#earlyEnds?.set(room, reason);
    if (this.#isWanted && this.room?.room === room) this.#end(reason);
  }

  #end(reason: string): void {
    this.#login = 0;
    if (reason === "unavailable") this.#retryLater();
    else this.ended = reason;
    this.#listener.ended();
  }

  /** One request is in flight at a time, so a `stopAttending` cannot undo a later `attend`. */
  async #run(): Promise<void> {
    clearTimeout(this.#retry);
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.#isDue && !this.ended && (this.#context.login() || !this.#isWanted)) {
      this.#isDue = false;
      if (this.#isWanted) await this.#attend();
      else await this.#stop();
    }
    this.#isRunning = false;
  }

  async #attend(): Promise<void> {
    const earlyEnds = new Map<string, string>();
    this.#earlyEnds = earlyEnds;
    try {
      this.room = await this.#context.client.attend({ name: this.#name });
    } catch (error) {
      return this.#failed(error as TimError);
    } finally {
      this.#earlyEnds = undefined;
    }
    const reason = earlyEnds.get(this.room.room);
    // If another request is due, its response decides.
    if (reason) return this.#end(this.#isDue ? "unavailable" : reason);
    const wasAttending = this.login > 0;
    this.#failures = 0;
    this.ended = this.error = undefined;
    this.#login = this.#isWanted ? this.#context.login() : 0;
    if (this.login && !wasAttending) this.#listener.admitted(this.room);
    this.#listener.changed();
  }

  async #stop(): Promise<void> {
    // Offline too, or the client would attend again for its pending calls. After a failure, the connection's end stops it.
    if (this.room) await this.#context.client.stopAttending(this.room.room).catch(() => {});
  }

  #failed(error: TimError): void {
    if (this.#context.client.state === "closed") return;
    const code = error.timCode ?? "other";
    this.error = error;
    this.#end(isTransient(error) ? "unavailable" : (REASONS[code] ?? code));
  }

  #retryLater(): void {
    clearTimeout(this.#retry);
    this.#retry = setTimeout(() => this.renew(), backoffMs(BACKOFF_MS, this.#failures++));
  }
}
