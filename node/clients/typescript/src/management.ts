// The messenger extension's requests about rooms, devices and the account.

import { truncate } from "./attachments.ts";
import { Code, TimError } from "./errors.ts";
import {
  type AttendedRoom,
  type Author,
  type Device,
  type DirectoryOptions,
  type DirectorySettings,
  type IceServers,
  type Limits,
  type OpenRoomPage,
  type PeoplePage,
  type PushInfo,
  type ReactionPage,
  type RoomInvitation,
  required,
  toReactions,
  toTarget,
} from "./extension.ts";
import { type ClientOptions, Messaging } from "./messaging.ts";
import type { Content, Conversation, Message, Room } from "./model.ts";
import { toMillis } from "./wire.ts";

export type ReportReason = "spam" | "harassment" | "violence" | "sexual" | "illegal" | "other";

export interface Report {
  reason: ReportReason;
  /** The message. Without it, the report is about the peer or the room. */
  mid?: number;
  /** The reporter's own words, at most 2,000 bytes. */
  comment?: string;
  /** The text of an encrypted message. Its first 16 KiB reach the server unencrypted, so ask the user first. */
  disclosedText?: string;
  /**
   * The text that the user saw, which the report keeps if the author has edited or deleted the message meanwhile.
   * It is sent unencrypted, so pass "" for an encrypted message.
   */
  seenText?: string;
}

const DISCLOSED_BYTES_MAX = 16_384;

const isFinal = (error: unknown): error is TimError =>
  error instanceof TimError && (error.kind === "unsupported" || (error.kind === "rejected" && !error.temporary));

export class Management extends Messaging {
  /** The latest change of the push registration, which a rewind may undo. */
  #push?: [op: string, fields?: object];

  constructor(options: ClientOptions) {
    super(options);
    this.repairAfterRewinds(async () => {
      try {
        if (this.#push) await this.request(...this.#push);
      } catch (error) {
        if (!isFinal(error)) throw error;
        this.notify(["error", error]);
      }
    });
  }

  /** Reports a message, a peer or a room to the administrators. No other account learns of it. Safe to repeat. */
  async report(conversation: Conversation, report: Report): Promise<void> {
    const { reason, mid, comment } = report;
    const disclosedText = report.disclosedText && truncate(report.disclosedText, DISCLOSED_BYTES_MAX);
    const seenText = report.seenText && truncate(report.seenText, DISCLOSED_BYTES_MAX);
    await this.request("report", { ...toTarget(conversation), reason, mid, comment, disclosedText, seenText });
  }

  /** Stops a member from sending to a room that this account leads. 0 seconds ends the mute. */
  async muteMember(room: string, account: string, seconds: number): Promise<void> {
    await this.request("muteMember", { room, account, seconds });
  }

  /** Omitted fields keep their values. */
  async configureRoom(
    room: string,
    settings: { closed?: boolean; historyHidden?: boolean; announcement?: boolean } & Pick<Room, "mentionEveryone">,
  ): Promise<void> {
    const { closed, historyHidden, announcement, mentionEveryone } = settings;
    await this.request("configureRoom", { room, closed, historyHidden, announcement, mentionEveryone });
  }

  /** Returns who has reacted to a message that has `moreReactions`. `token` is that of the previous page. */
  async reactionPage(conversation: Conversation, mid: number, token?: string): Promise<ReactionPage> {
    const page = await this.request("reactions", { ...toTarget(conversation), mid, token });
    return { reactions: toReactions(page.reactions), token: page.token };
  }

  /** Removes the reaction of a member of lower rank, in a room that this account leads. */
  async removeReaction(room: string, mid: number, account: string): Promise<void> {
    await this.request("removeReaction", { room, mid, account });
  }

  /** Joins a room that the conversation list shows as `invited`. */
  async acceptInvitation(room: string): Promise<void> {
    await this.request("acceptInvitation", { room });
  }

  async declineInvitation(room: string): Promise<void> {
    await this.request("declineInvitation", { room });
  }

  /** Returns the open invitations to a room that this account leads, by default all. `removeMember` withdraws one. */
  async invitations(room: string, limit = Infinity): Promise<RoomInvitation[]> {
    const all: RoomInvitation[] = [];
    let token: string | undefined;
    do {
      const page = await this.request("invitations", { room, token, limit: Math.min(limit - all.length, 1000) });
      const invitations = page.invitations ?? [];
      for (const { account, invitedBy, timestamp } of invitations) {
        all.push({ account, invitedBy, timestamp: toMillis(timestamp) });
      }
      token = invitations.length ? page.token : undefined;
    } while (token && all.length < limit);
    return all;
  }

  /** Returns a token that admits its holders to a plain room that this account leads, for up to 30 days. */
  async createLink(room: string, seconds: number): Promise<{ token: string; expiresAt: number }> {
    return this.#issue("createLink", { room, seconds });
  }

  /** Invalidates all earlier links to the room. */
  async revokeLinks(room: string): Promise<void> {
    await this.request("revokeLinks", { room });
  }

  /** Describes the room of a link without joining it. `inviter` is the ID of the account that has created the link. */
  async previewLink(token: string): Promise<{ room: string; name: string; members: number; inviter: string }> {
    const { linkPreview } = await this.request("previewLink", { token });
    const { room, topic = "", members = 0, invitedBy = "" } = required(linkPreview, "linkPreview");
    return { room: required(room, "room"), name: topic, members, inviter: invitedBy };
  }

  /** Returns the room. */
  async joinByLink(token: string): Promise<string> {
    return required((await this.request("joinByLink", { token })).room, "room");
  }

  /** Also works where the people directory is off. */
  async directory(): Promise<DirectorySettings> {
    return required((await this.request("directory")).directory, "directory");
  }

  /** Keeps this account out of other users' `searchPeople`, or lists it again. */
  async setUnlisted(unlisted: boolean): Promise<DirectorySettings> {
    return required((await this.request("setUnlisted", { unlisted })).directory, "directory");
  }

  /**
   * Finds people by the start of any words of their display names. A blank text lists all. A page can be short or empty
   * although it has `next`. Requests are rate limited, so wait for a pause in the user's typing.
   */
  async searchPeople(text = "", { token, limit }: DirectoryOptions = {}): Promise<PeoplePage> {
    const page = await this.request("searchPeople", { text, token, limit });
    return { people: page.people ?? [], next: page.token, partial: page.partial };
  }

  /** Like `searchPeople`, for the rooms that `joinRoom` enters without approval. It includes this account's. */
  async searchRooms(text = "", { token, limit }: DirectoryOptions = {}): Promise<OpenRoomPage> {
    const page = await this.request("searchRooms", { text, token, limit });
    return { rooms: page.openRooms ?? [], next: page.token, partial: page.partial };
  }

  /**
   * Subscribes to the presence of up to 100 colleagues, in place of the earlier list. Their states arrive as `presence`
   * events. Repeat it every minute, and after a reconnect.
   */
  async watchPresence(accounts: string[]): Promise<void> {
    await this.request("watchPresence", { accounts });
  }

  /**
   * Starts the events of a declared room that has an audience, which need no membership. Then load its newest
   * `historyPage`. Repeat both after each login and on `lagged`. An account needs the option `extensions`.
   */
  async attend(target: { name: string } | { room: string }): Promise<AttendedRoom> {
    // Before the request, because the room's frames can precede the response.
    const attendances = this.attendances(this.syncedList().watched);
    const fields = "name" in target ? { name: target.name } : { room: target.room };
    const wire = required((await this.request("attend", fields)).attended, "attended");
    const room = { ...wire, kind: wire.kind?.toString() };
    attendances.attended(room);
    return room;
  }

  async stopAttending(room: string): Promise<void> {
    const attendances = this.attendances(this.syncedList().watched);
    await this.request("stopAttending", { room }).finally(() => attendances.ended(room));
  }

  /** Takes up to 100 accounts, and omits those whose messages or reactions the attended room has not shown lately. */
  async authors(room: string, accounts: string[]): Promise<Map<string, Author>> {
    const { authors = [] } = await this.request("authors", { room, accounts });
    return new Map(authors.map(({ account, ...author }) => [account, author]));
  }

  /** Returns the ID of the account with exactly this login name. `domain` defaults to this account's. */
  async findAccount(name: string, domain?: string): Promise<string | undefined> {
    try {
      return (await this.request("findAccount", { name, domain })).account;
    } catch (error) {
      if (error instanceof TimError && error.code === Code.NotFound) return undefined;
      throw error;
    }
  }

  /**
   * Returns a secret with which this device logs in until it expires or the device is removed. It replaces the device's
   * previous one. The session needs `device.id`, and must have logged in with the password or just have changed it.
   */
  async createDeviceCredential(): Promise<{ credential: string; expiresAt: number }> {
    const { token: credential, expiresAt } = await this.#issue("deviceCredential");
    this.updateCredential(credential);
    return { credential, expiresAt };
  }

  /** Returns this account's devices that have logged in with an ID. */
  async devices(): Promise<Device[]> {
    const { devices = [] } = await this.request("devices");
    return devices.map((device) => ({ ...device, lastLogin: toMillis(device.lastLogin) }));
  }

  /** Deletes a device and ends its session. */
  async removeDevice(device: string): Promise<void> {
    await this.request("removeDevice", { device });
  }

  async limits(): Promise<Limits> {
    return required((await this.request("info")).limits, "limits");
  }

  /** Whether an administrator has set a password that the user should replace. Ask after a login with a password. */
  async hasTemporaryPassword(): Promise<boolean> {
    return (await this.request("info")).temporaryPassword ?? false;
  }

  async pushInfo(): Promise<PushInfo> {
    return (await this.request("info")).push ?? { providers: [] };
  }

  /** Has the server wake this device for new messages. Call it after each login: a registration lasts 60 days. */
  async registerPush(provider: PushInfo["providers"][number], address: string): Promise<void> {
    await this.#changePush("registerPush", { provider, address });
  }

  async unregisterPush(): Promise<void> {
    await this.#changePush("unregisterPush");
  }

  /** Returns the STUN and TURN servers for a call, with a short-lived credential. `serverTime` is in Unix milliseconds. */
  async iceServers(): Promise<IceServers> {
    return required((await this.request("iceServers")).ice, "ice");
  }

  /** Like `send` with `odType` 31: stored, encrypted and delivered, but absent from history, unread counts and push. */
  sendApplicationMessage(to: Conversation, content: Content): Promise<Message> {
    return this.submit(to, { odType: 31, content });
  }

  async #changePush(...change: [op: string, fields?: object]): Promise<void> {
    const previous = this.#push;
    this.#push = change;
    try {
      await this.request(...change);
    } catch (error) {
      if (this.#push === change && isFinal(error)) this.#push = previous;
      throw error;
    }
  }

  async #issue(op: string, fields?: object): Promise<{ token: string; expiresAt: number }> {
    const { token, expiresAt } = await this.request(op, fields);
    return { token: required(token, "token"), expiresAt: toMillis(required(expiresAt, "expiresAt")) };
  }
}
