// Random histories of the app layer against real nodes. TIM_TEST_APP_SEEDS sets their number.

import { setTimeout as sleep } from "node:timers/promises";
import {
  type AppStorage,
  Messenger,
  memoryStorage,
  type Timeline,
  type TimelineItem,
} from "../../../node/clients/typescript/src/app/index.ts";
import type { Client, Conversation, HistoryMessage } from "../../../node/clients/typescript/src/index.ts";
import { expect } from "../support/fixtures.ts";
import { snapshot } from "../support/rewind.ts";
import { befriend, NodeWebSocket, record, test, webSocketUrl } from "./steps.ts";

const SEEDS = Number(process.env.TIM_TEST_APP_SEEDS ?? (process.env.TIM_TEST_FULL ? 20 : 1));
const STEPS = 120;

const config = "[sessions]\nlogin_interval_seconds = 0\nper_account_max = 20\n";
test.use({ clusterOptions: { config, attachments: true, nodes: 3 } });

const never = () => new Promise<never>(() => {});

/** An installation of an app, whose process can die at any frame or write. */
class Device {
  readonly storage = memoryStorage();
  messenger!: Messenger;
  /** Resolves when the current process has died. */
  death!: Promise<undefined>;
  isDead = true;
  isOffline = false;
  /** The number of frames and writes until the process dies. */
  fuse = Infinity;
  kill = () => {};
  #sockets: InstanceType<typeof NodeWebSocket>[] = [];

  constructor(
    readonly url: string | string[],
    readonly name: string,
    readonly chats: Conversation[],
  ) {}

  async start(): Promise<void> {
    let isAlive = true;
    const survives = () => {
      if (isAlive && this.fuse-- <= 0) this.kill();
      return isAlive;
    };
    const storage: AppStorage = {
      read: (prefix) => this.storage.read(prefix),
      write: async (changes) => {
        await sleep(1);
        if (survives()) await this.storage.write(changes);
        if (!survives()) await never();
      },
    };
    const device = this;
    class WebSocket extends NodeWebSocket {
      constructor(url: string) {
        if (device.isOffline) throw new Error("offline");
        super(url);
        device.#sockets.push(this);
        const send = this.send.bind(this);
        this.send = (frame) => void (survives() && send(frame));
      }
    }
    this.fuse = Infinity;
    const credentials = { name: this.name, password: "secret" };
    const messenger = await Messenger.open({ url: this.url, credentials, storage, WebSocket, timeoutMs: 120_000 });
    messenger.client.on("state", ({ state, error }) => {
      if (state === "closed" && error) console.error(`${this.name}'s client has closed:`, error);
    });
    this.death = new Promise((resolve) => {
      this.kill = () => {
        [isAlive, this.isDead] = [false, true];
        this.#cut();
        // It must not run inside the client's own call.
        queueMicrotask(() => messenger.client.close());
        resolve(undefined);
      };
    });
    [this.messenger, this.isDead] = [messenger, false];
  }

  setOffline(isOffline: boolean): void {
    this.isOffline = isOffline;
    if (isOffline) this.#cut();
    else this.messenger.resume();
  }

  #cut(): void {
    for (const socket of this.#sockets.splice(0)) socket.terminate();
  }
}

async function history(client: Client, conversation: Conversation): Promise<HistoryMessage[]> {
  const all: HistoryMessage[] = [];
  for (let more = true; more; ) {
    const page = await client.historyPage(conversation, { after: all.at(-1)?.mid ?? 0, limit: 100 });
    all.push(...page.messages);
    more = page.more;
  }
  return all;
}

function essentials({ mid, id, from, text, replyTo, attachment, editedAt, reactions }: Partial<HistoryMessage>) {
  const shown = reactions?.map(({ account, text }) => `${account} ${text}`).sort();
  return { mid, id, from, text, replyTo, attachment, editedAt, reactions: shown };
}

const shown = (timeline: Timeline) =>
  timeline
    .getSnapshot()
    .items.filter(({ state }) => state !== "erased")
    .map(essentials);

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`timelines equal the history, and each message is sent once (seed ${seed})`, async ({ cluster, logIn }) => {
    let state = seed;
    const random = (bound: number) => {
      state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
      return Math.floor((state / 2 ** 32) * bound);
    };
    const pick = <Item>(items: readonly Item[]) => items[random(items.length)];

    const observer = (name: string) => logIn(name, undefined, { extensions: true, device: { id: "observer" } });
    const [alice, bob] = await Promise.all([observer("alice"), observer("bob")]);
    await befriend(alice, bob);
    const room = await alice.createRoom("room");
    await alice.addMember(room, bob.account);
    const devices = ["alice", "alice", "bob"].map((name, node) => {
      const { account } = name === "alice" ? bob : alice;
      const urls = [...cluster.socketUrls.slice(node), ...cluster.socketUrls.slice(0, node)];
      return new Device(urls, name, [{ account }, { room }]);
    });
    /** The IDs that each device has queued in each conversation, in order. */
    const queued = new Map(devices.flatMap(({ chats }) => chats.map((chat) => [chat, [] as string[]])));
    /** The IDs that may be missing from the history. */
    const erased = new Set<string>();
    const edited = new Set<string>();

    async function step(index: number): Promise<void> {
      const device = pick(devices);
      if (device.isDead) await device.start();
      const [{ messenger }, chat, choice] = [device, pick(device.chats), random(21)];
      const [{ client }, timeline] = [messenger, messenger.timeline(chat)];
      const target = pick(timeline.getSnapshot().items.filter(({ state }) => state === "sent"));
      const ignore = () => {};
      const isQueued = random(3) > 0;
      if (choice < 9) {
        const file = choice === 0 ? { bytes: Buffer.from(`file ${index}`), name: "file.txt" } : undefined;
        const content = { text: `text ${index}`, file, replyTo: choice === 1 ? target?.mid : undefined };
        const id = await Promise.race([timeline.send(content), device.death]);
        if (id) queued.get(chat)?.push(id);
      } else if (choice < 11) device.fuse = random(12);
      else if (choice < 13) device.setOffline(!device.isOffline && random(2) === 0);
      else if (choice === 20) messenger.suspend().then(() => messenger.fetch(random(100) + 1).catch(ignore));
      else if (choice < 15 || !target) timeline.subscribe(ignore);
      else if (choice < 17) {
        const text = pick(["👍", "🎉", ""]);
        (isQueued ? timeline.react(target.mid, text) : client.react(chat, target.mid, text)).catch(ignore);
      } else if (choice < 19) {
        const [text, isOwn] = [`edit ${index}`, target.from === client.account];
        if (isOwn) edited.add(target.id);
        (isQueued && isOwn ? timeline.edit(target.mid, text) : client.edit(chat, target.mid, text)).catch(ignore);
      } else if (target.from === client.account) {
        erased.add(target.id);
        (isQueued ? timeline.revoke(target.mid) : client.revoke(chat, target.mid)).catch(ignore);
      }
      await sleep(random(15));
    }

    async function settle(): Promise<void> {
      for (const device of devices) {
        device.fuse = Infinity;
        if (device.isDead) await device.start();
        device.setOffline(false);
        await device.messenger.client.connect();
      }
      const unsent = () => devices.flatMap(({ messenger }) => messenger.unsent.getSnapshot());
      // A change fails if its target has been erased, or a rewind may have removed it.
      const isRefusedChange = ({ change, error = "" }: TimelineItem) =>
        change && /TIM-P1(09|10)|may have lost/.test(error);
      await expect.poll(() => unsent().filter(({ item }) => !isRefusedChange(item))).toEqual([]);
      for (const { messenger } of devices) {
        for (const { conversation, item } of messenger.unsent.getSnapshot()) {
          await messenger.timeline(conversation).cancel(item.id);
        }
      }
      await expect(async () => {
        for (const { messenger, name, chats } of devices) {
          for (const chat of chats) {
            const timeline = messenger.timeline(chat);
            timeline.subscribe(() => {});
            timeline.loadOlder();
            const stored = await history(name === "alice" ? alice : bob, chat);
            expect(timeline.getSnapshot()).toMatchObject({ isCurrent: true, hasOlder: false });
            expect(shown(timeline)).toEqual(stored.map(essentials));
            const texts = stored.flatMap(({ text, editedAt }) => (editedAt ? [] : text));
            const ids = stored.map(({ id }) => id);
            expect([new Set(ids).size, new Set(texts).size]).toEqual([ids.length, texts.length]);
            const expected = queued.get(chat)?.filter((id) => !erased.has(id)) ?? [];
            expect(ids.filter((id) => expected.includes(id))).toEqual(expected);
          }
        }
      }).toPass({ intervals: [50], timeout: 150_000 });
    }

    try {
      await settle();
      // The node dies while the devices go on. Its own device fails over, and its conversations get other homes.
      let failover: Promise<unknown> | undefined;
      for (let index = 0; index < STEPS; index++) {
        if (index === STEPS / 2) failover = cluster.killPeer(1 + random(2));
        if (index === 0.75 * STEPS) await failover;
        await step(index);
      }
      await settle();

      const [rewind, rewinds] = [await snapshot(cluster), record(alice, "rewind")];
      const kept = new Set([...queued.values()].flat());
      edited.clear();
      for (let index = STEPS; index < 1.25 * STEPS; index++) await step(index);
      await settle();
      // The replay erases a message whose edit is lost.
      for (const id of [...queued.values()].flat()) if (!kept.has(id) || edited.has(id)) erased.add(id);
      devices[0].kill();
      devices[1].setOffline(true);
      await rewind();
      await expect.poll(() => rewinds.length).toBeGreaterThan(0);
      for (let index = 1.25 * STEPS; index < 1.5 * STEPS; index++) {
        if (index === 1.4 * STEPS && seed > 1) await cluster.kill().then(cluster.start);
        await step(index);
      }
      await settle();

      // What was shown is also in the storage.
      for (const device of devices) {
        const expected = device.chats.map((chat) => shown(device.messenger.timeline(chat)));
        await device.messenger.close();
        device.isOffline = true;
        await device.start();
        const timelines = device.chats.map((chat) => device.messenger.timeline(chat));
        for (const timeline of timelines) timeline.subscribe(() => {});
        const showAll = (timeline: Timeline) => {
          timeline.loadOlder();
          return shown(timeline);
        };
        await expect.poll(() => timelines.map(showAll)).toEqual(expected);
        device.kill();
      }
    } finally {
      for (const device of devices) device.kill();
    }
  });
}

test.describe("on one node", () => {
  test.use({ clusterOptions: { config } });

  test("an app manages a room, has its members and their profiles offline, and deletes its account", async ({
    cluster,
    logIn,
  }) => {
    const [alice, bob] = await Promise.all([logIn("alice"), logIn("bob")]);
    await befriend(alice, bob);
    const device = new Device(webSocketUrl(cluster), "alice", []);
    await device.start();
    try {
      const { rooms, account, conversations } = device.messenger;
      const room = await rooms.createRoom("old");
      const known = () => {
        const { messenger } = device;
        const all = [messenger.room(room), messenger.members(room), messenger.profile(alice.account)] as const;
        for (const { subscribe } of all) subscribe(() => {});
        return [
          all[0].getSnapshot().value?.topic,
          all[1].getSnapshot().value?.length,
          all[2].getSnapshot().value?.cover,
        ];
      };
      await expect.poll(known).toEqual(["old", 1, undefined]);
      await rooms.addMember(room, bob.account);
      await rooms.updateRoom(room, { topic: "new" });
      expect(conversations.getSnapshot()).toContainEqual(expect.objectContaining({ topic: "new" }));
      await account.updateProfile({ cover: "avatar" });
      await expect.poll(known).toEqual(["new", 2, "avatar"]);
      const [timeline, { mid }] = [device.messenger.timeline({ room }), await bob.send({ room }, "pinned")];
      await timeline.pin(mid);
      expect(timeline.getSnapshot().pins).toMatchObject([{ text: "pinned" }]);
      expect(await timeline.forward(mid, { account: bob.account })).toMatchObject({ text: "pinned", forwarded: true });
      await device.messenger.close();
      device.isOffline = true;
      await device.start();
      await expect.poll(known).toEqual(["new", 2, "avatar"]);
      await expect(device.messenger.report({ room }, { reason: "spam" })).rejects.toMatchObject({
        kind: "disconnected",
      });
      device.setOffline(false);
      await device.messenger.online();
      await device.messenger.deleteAccount("secret");
      expect([device.messenger.status.getSnapshot().ended, await device.storage.read("")]).toEqual(["loggedOut", []]);
    } finally {
      device.kill();
    }
  });
});

test.describe("with account deletion", () => {
  test.use({ clusterOptions: { config: `${config}[accounts.deletion]\nsettle_seconds = 1\n` } });

  test("a deleted account's messages leave the storage of a device that shows no timeline", async ({
    cluster,
    logIn,
  }) => {
    const [alice, bob] = await Promise.all([logIn("alice"), logIn("bob")]);
    await befriend(alice, bob);
    const room = await bob.createRoom("room");
    await bob.addMember(room, alice.account);
    const device = new Device(webSocketUrl(cluster), "bob", []);
    const stored = async () => (await device.storage.read("")).flatMap(([, value]) => value.match(/from \w+/g) ?? []);
    try {
      await device.start();
      await device.messenger.client.connect();
      await bob.send({ room }, "from bob");
      await alice.send({ room }, "from alice");
      await expect.poll(stored).toEqual(expect.arrayContaining(["from alice", "from bob"]));
      // Only the marker shows the erasure of a message that is not the preview.
      await bob.send({ room }, "from bob");
      await alice.deleteAccount("secret");
      await expect(async () => {
        await device.messenger.client.syncConversations();
        expect(new Set(await stored())).toEqual(new Set(["from bob"]));
        expect(await device.storage.read("message/")).toHaveLength(2);
      }).toPass({ intervals: [200], timeout: 150_000 });
    } finally {
      device.kill();
    }
  });
});
