// The client of a `Messenger`. It reports the results of its own calls, which the server sends to other devices only.

import { Client } from "../client.ts";
import { Code, TimError } from "../errors.ts";
import { type Response, toTarget } from "../extension.ts";
import {
  type Content,
  type Conversation,
  type Event,
  type Message,
  OdType,
  type Outgoing,
  toEdit,
  toReactionChange,
} from "../model.ts";
import { cancellable } from "../platform.ts";
import { closed } from "./retry.ts";

const KEY_SYNC_MS = 2000;

/** What an entry of the outbox does to a stored message. */
export type Change = "edit" | "reaction" | "revocation";

export class AppClient extends Client {
  onOwnChange: (event: Event) => Promise<void> = async () => {};
  protected override readonly allowsPartialLists = true;
  override onListSynced = () => {};
  // The layer's other parts need these protected methods.
  override probe = super.probe;
  override drained = super.drained;
  override reserve = super.reserve;
  override transfer = super.transfer;
  override syncedList = super.syncedList;
  #isSuspended = false;

  get isSuspended(): boolean {
    return this.#isSuspended;
  }

  setSuspended(isSuspended: boolean): void {
    this.#isSuspended = isSuspended;
    if (isSuspended) this.disconnect();
    else this.reconnectNow();
  }

  override reconnectNow(): void {
    if (!this.#isSuspended) super.reconnectNow();
  }

  /** Fails at once during an outage. Only the first attempt to log in is awaited. */
  async ifOnline<Result>(call: () => Promise<Result>): Promise<Result> {
    if (this.state === "closed") throw closed();
    if (this.state === "reconnecting") throw new TimError("disconnected", "there is no connection; retry once online");
    return call();
  }

  /** Like `ifOnline`, and then waits for the list that shows the change. */
  async andSync<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = await this.ifOnline(change);
    // The change has succeeded, and the client retries a sync.
    await this.syncConversations().catch(() => {});
    return result;
  }

  /** Saves the changes of this device's encryption keys on the server, if that is quick. The next login also does. */
  async saveKeys(): Promise<void> {
    const keys = this.e2ee?.keys;
    if (keys && this.state === "online")
      await cancellable(undefined, KEY_SYNC_MS, () => keys.refresh()).catch(() => {});
  }

  firstReceipts(conversation: Conversation, limit: number): Promise<Response> {
    return this.request("receipts", { ...toTarget(conversation), limit });
  }

  /** Like `edit`, `react` and `revoke`, but a repetition with the same `id` takes effect once. */
  async change(conversation: Conversation, change: Change, mid: number, id: string, content: Content): Promise<void> {
    if (change === "revocation") {
      await this.revoke(conversation, mid).catch((error) => {
        if (!(error instanceof TimError && error.code === Code.NotFound)) throw error;
        return this.#report(["revoked", { conversation, mid }]);
      });
    } else {
      const odType = change === "edit" ? OdType.Edit : OdType.Reaction;
      await this.submit(conversation, { odType, content, mid, id: Number(id) });
    }
    // The preview may show the old text. If this sync fails, the client retries it.
    if (change !== "reaction") this.syncConversations().catch(() => {});
  }

  /** Connects without a time limit. `account` is that of an earlier login. */
  override start(account: string): void {
    super.start(account);
  }

  override async revoke(conversation: Conversation, mid: number): Promise<void> {
    await super.revoke(conversation, mid);
    await this.#report(["revoked", { conversation, mid }]);
  }

  override async burn(conversation: Conversation, mid: number): Promise<void> {
    await super.burn(conversation, mid);
    await this.#report(["burned", { conversation, mid }]);
  }

  protected override async submit(to: Conversation, outgoing: Outgoing): Promise<Message> {
    const echo = await super.submit(to, outgoing);
    if (outgoing.odType === OdType.Edit) await this.#report(["edited", toEdit(echo)]);
    else if (outgoing.odType === OdType.Reaction) await this.#report(["reaction", toReactionChange(echo)]);
    else await this.#report(["message", echo]);
    return echo;
  }

  /** The server has the change, so a storage failure, which `status` shows, does not fail the call. */
  #report(event: Event): Promise<void> {
    return this.onOwnChange(event).catch(() => {});
  }
}
