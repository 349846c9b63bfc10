// The rooms that the application attends. Passes the client's events to their views.

import type { Conversation, Event } from "../model.ts";
import { AttendedView } from "./attended_view.ts";
import type { Context } from "./context.ts";

export class AttendedRooms {
  #context: Context;
  /** By name. */
  #views = new Map<string, AttendedView>();
  #isAwaitingBacklog = false;

  constructor(context: Context) {
    const { client } = context;
    this.#context = context;
    const { onOwnChange } = client;
    client.onOwnChange = async (event) => {
      await Promise.all([this.#apply(event), onOwnChange(event)]);
    };
    for (const name of ["message", "edited", "reaction", "revoked"] as const) {
      client.on(name, (value) => this.#apply([name, value] as Event));
    }
    client.on("viewers", ({ room, viewers }) => this.#find({ room })?.attendance.setViewers(viewers));
    client.on("lagged", ({ room }) => this.#find({ room })?.attendance.restart());
    client.on("attendanceEnded", ({ room, reason }) => {
      for (const { attendance } of this.#views.values()) attendance.roomEnded(room, reason);
    });
    client.on("changed", ({ conversation }) => conversation && this.#find(conversation)?.attendance.renew());
    client.on("pins", ({ conversation }) => this.#find(conversation)?.pinsChanged());
    client.on("gap", ({ conversation }) => this.#find(conversation)?.attendance.restart());
    client.on("rewind", () => this.#restart());
    client.on("state", () => {
      this.#restart();
      for (const view of this.#views.values()) view.connectionChanged();
    });
    client.on("error", ({ kind }) => kind === "queueFull" && this.#restartAfterBacklog());
  }

  view(name: string): AttendedView {
    if (typeof name !== "string" || !name) throw new TypeError("attend takes the name of a declared room");
    const view = this.#views.get(name) ?? new AttendedView(this.#context, name);
    this.#views.set(name, view);
    return view;
  }

  async #apply(event: Event): Promise<void> {
    await this.#find((event[1] as { conversation: Conversation }).conversation)?.apply(event);
  }

  #find({ account, room }: Conversation): AttendedView | undefined {
    if (account !== undefined) return undefined;
    return [...this.#views.values()].find(({ attendance }) => attendance.isWanted && attendance.room?.room === room);
  }

  #restart(): void {
    for (const { attendance } of this.#views.values()) attendance.restart();
  }

  /** The client has dropped a delivery, and the server does not repeat a watcher's. */
  async #restartAfterBacklog(): Promise<void> {
    if (this.#isAwaitingBacklog) return;
    this.#isAwaitingBacklog = true;
    await this.#context.client.drained();
    this.#isAwaitingBacklog = false;
    this.#restart();
  }
}
