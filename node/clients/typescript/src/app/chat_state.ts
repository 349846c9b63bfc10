// A timeline's state, with the quoted and pinned messages that lie outside it. No I/O.

import { type Item, type StoredMessage, TimelineState } from "../timeline_state.ts";

export class ChatState extends TimelineState {
  /** Undefined for a message that is gone. */
  readonly quoted = new Map<number, Item | undefined>();
  /** The request for each quoted message. Deleting one discards its response, and has the message fetched again. */
  readonly requests = new Map<number, object>();

  /** Returns null if only the server knows the message. */
  lookUp(mid: number): Item | null | undefined {
    if (mid <= this.floor) return undefined;
    return this.find(mid) ?? (this.quoted.has(mid) ? this.quoted.get(mid) : null);
  }

  toItem(message: StoredMessage): Item {
    return this.fill({}, message);
  }

  dropQuoted(): void {
    this.quoted.clear();
    this.requests.clear();
  }

  override stale(after?: number): void {
    super.stale(after);
    this.requests.clear();
  }

  override reset(): void {
    super.reset();
    this.dropQuoted();
  }

  protected override dropFrom(lost: number): void {
    super.dropFrom(lost);
    this.dropQuoted();
  }

  protected override copiesOf(mid: number): (Item | undefined)[] {
    // The response in flight may predate this change.
    if (!this.quoted.has(mid)) this.requests.delete(mid);
    return [this.find(mid), this.quoted.get(mid)];
  }
}
