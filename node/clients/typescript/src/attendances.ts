// Tells the frames of attended rooms from ordinary deliveries: docs/protocols/audience.md. No I/O.

import type { AttendedRoom, Response } from "./extension.ts";
import { conversationId, type Event, MsType, OdType } from "./model.ts";
import type { Outbox } from "./outbox.ts";
import { Command, type Frame, type Payload } from "./wire.ts";

/** The ID of the requests whose responses nobody awaits. */
const UNTRACKED_ID = 2 ** 31 - 1;
/** Their frames do not show whether the account is a member. */
const NO_EVIDENCE = new Set<unknown>([OdType.Notice, OdType.Transient, OdType.Gap]);

interface Host {
  /** The list's set of the rooms that it has to ignore. */
  readonly watched: Set<string>;
  account(): string;
  post(request: object): void;
  /** Queues an event behind the deliveries so far. */
  emit(event: Event): void;
  /** Runs `step` after the deliveries so far, and before later ones. */
  inOrder(step: () => void): void;
}

export class Attendances {
  #host: Host;
  /** By ID, with whether the account is a member. */
  #rooms = new Map<string, boolean>();

  constructor(host: Host) {
    this.#host = host;
  }

  attended({ room, member }: AttendedRoom): void {
    // The list has ignored the changes that came with the membership.
    if (member && this.#rooms.get(room) === false) this.#host.emit(["changed", { conversation: { room } }]);
    this.#rooms.set(room, member);
    this.#mark(room, !member);
  }

  ended(room: string): void {
    this.#rooms.delete(room);
    // The waiting deliveries are still a watcher's, and the room may be attended again by then.
    this.#host.inOrder(() => this.#mark(room, this.#rooms.get(room) === false));
  }

  /** Call it before the outbox resends its calls, which the server refuses from a session that does not attend. */
  loggedIn(outbox: Outbox): void {
    for (const [room, isMember] of this.#rooms) {
      if (isMember || !outbox.hasCalls) this.ended(room);
      else this.#host.post({ id: UNTRACKED_ID, op: "attend", room });
    }
  }

  /** Call it before the frame's own events are queued. */
  inspect({ command, syncId, payload }: Frame): void {
    if (command === Command.Message) this.#delivered(payload, syncId !== undefined);
    else if (command === Command.Offline) for (const each of payload.messageList ?? []) this.#delivered(each, true);
    else if (command === Command.Extension) this.#notified(payload as Response);
  }

  /** Only a member's deliveries have a sync ID. The response to `attend` can come too late to tell. */
  #delivered({ msType, odType, roomTid, fromTid }: Payload, hasSyncId: boolean): void {
    const isEcho = !hasSyncId && fromTid?.node === this.#host.account();
    if (msType !== MsType.Room || !roomTid || isEcho || NO_EVIDENCE.has(odType)) return;
    this.#host.inOrder(() => this.#mark(roomTid.node, !hasSyncId));
  }

  #notified({ event }: Response): void {
    const { kind, room, viewers = 0, reason = "unavailable" } = event ?? {};
    if (room === undefined) return;
    if (kind === "viewers") this.#host.emit(["viewers", { room, viewers }]);
    if (kind === "lagged") this.#host.emit(["lagged", { room }]);
    if (kind === "attendanceEnded") {
      this.ended(room);
      this.#host.emit(["attendanceEnded", { room, reason }]);
    }
  }

  #mark(room: string, isWatched: boolean): void {
    const id = conversationId({ room });
    if (isWatched) this.#host.watched.add(id);
    else this.#host.watched.delete(id);
  }
}
