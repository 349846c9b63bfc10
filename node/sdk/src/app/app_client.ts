// The client of a `Messenger`. It reports the results of its own calls, which the server sends to other devices only.

import { Client } from "../client.ts";
import {
  type Conversation,
  type Event,
  type Message,
  OdType,
  type Outgoing,
  toEdit,
  toReactionChange,
} from "../model.ts";

export class AppClient extends Client {
  onOwnChange: (event: Event) => Promise<void> = async () => {};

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
