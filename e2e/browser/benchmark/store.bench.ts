// Compares the time to open the page's encrypted store with that of the plaintext one of 0.6.0. It asserts no time.

import { test } from "@playwright/test";
import { openStores } from "../support/stores.ts";

const MESSAGES = 100_000;
const ROUNDS = 15;
type Kind = "plain" | "encrypted";

/** Runs in the page. Writes the same records to both stores. */
async function fill([chats, messages]: number[]): Promise<void> {
  const encode = (record: unknown) => {
    const json = JSON.stringify(record);
    let hash = 0x811c9dc5;
    for (let index = 0; index < json.length; index++) hash = Math.imul(hash ^ json.charCodeAt(index), 0x01000193);
    return (hash >>> 0).toString(16).padStart(8, "0") + json;
  };
  const [plain, encrypted] = [stores.indexedDbStorage("tim.history.plain"), new stores.History("encrypted")];
  const [history, items]: [[string, string][], object[]] = [[], []];
  for (let chat = 0; chat < chats; chat++) {
    const conversation = { room: `room${chat}` };
    const message = (mid: number) => {
      const timestamp = 1_700_000_000_000 + mid;
      const text = `The meeting is moved to tomorrow, please bring report ${mid} to the café.`;
      const fields = { from: "5xpigmtBF5V", id: `${timestamp}${chat}`, odType: 1, reactions: [] };
      return { ...fields, mid, timestamp, timestampNs: `${timestamp}000000`, text };
    };
    const preview = { ...message(messages), conversation };
    const summary = { conversation, key: `k${chat}`, topic: `Room ${chat}`, timestamp: chat, unread: 0, preview };
    items.push({ key: summary.key, room: conversation.room, topic: summary.topic, timestamp: chat });
    history.push([`chat/room%3Aroom${chat}`, encode({ conversation, rewindEpoch: 0, revision: "a", summary })]);
    for (let mid = 1; mid <= messages; mid++) history.push([`message/room%3Aroom${chat}/${mid}`, encode(message(mid))]);
  }
  history.push(["list", encode({ version: 1, account: "me", token: "t", rewindEpoch: 0, items })]);
  for (const storage of [plain, encrypted]) await storage.write(history);
  const device: [string, string][] = [["device", encode({ version: 1, account: "me", id: "web" })]];
  await stores.webStorage(localStorage, "plain").write(device);
  const area = new stores.LoginArea("encrypted");
  await area.write(device);
  await area.persist(true);
}

/** Runs in the page. Returns the milliseconds until the list and one conversation's messages are loaded. */
async function open([kind, chats]: [Kind, number]): Promise<number> {
  const start = performance.now();
  const messenger = await stores.Messenger.open({
    url: "wss://chat.example/tim",
    credentials: { token: "" },
    WebSocket: class {
      binaryType = "";
      addEventListener() {}
      send() {}
      close() {}
    },
    keep: "drafts",
    ...(kind === "plain"
      ? { storage: stores.webStorage(localStorage, kind), history: stores.indexedDbStorage("tim.history.plain") }
      : { storage: new stores.LoginArea(kind), history: new stores.History(kind) }),
  });
  if (messenger.conversations.getSnapshot().length !== chats) throw new Error("the list is incomplete");
  const timeline = messenger.timeline({ room: "room7" });
  await new Promise<void>((resolve) => timeline.subscribe(() => timeline.getSnapshot().items.length > 0 && resolve()));
  return performance.now() - start;
}

for (const chats of [100, 1000]) {
  test(`${MESSAGES} messages in ${chats} conversations`, async ({ browser, context }) => {
    const [page, session] = [await openStores(context), await browser.newBrowserCDPSession()];
    /** Adds the CPU time of all of the browser's processes, in milliseconds. */
    async function measure(work: () => Promise<number>) {
      const cpu = async () =>
        (await session.send("SystemInfo.getProcessInfo")).processInfo.reduce((sum, it) => sum + it.cpuTime * 1000, 0);
      const [before, elapsed] = [await cpu(), await work()];
      return { elapsed, cpu: (await cpu()) - before };
    }
    await page.evaluate(fill, [chats, MESSAGES / chats]);
    const results: Record<Kind, { elapsed: number; cpu: number }[]> = { plain: [], encrypted: [] };
    for (let round = 0; round < ROUNDS; round++) {
      for (const kind of ["plain", "encrypted"] as const) {
        await page.reload();
        results[kind].push(await measure(() => page.evaluate(open, [kind, chats] as [Kind, number])));
      }
    }
    for (const metric of ["cpu", "elapsed"] as const) {
      const [plain, encrypted] = Object.values(results).map((all) =>
        all.map((each) => Math.round(each[metric])).sort((one, other) => one - other),
      );
      const describe = (times: number[]) => `${times[ROUNDS >> 1]} ms (${times[0]}-${times.at(-1)})`;
      const ratio = (encrypted[ROUNDS >> 1] / plain[ROUNDS >> 1]).toFixed(2);
      console.log(`${metric}: plaintext ${describe(plain)}, encrypted ${describe(encrypted)}, ratio ${ratio}`);
    }
    await page.reload();
    const migration = await measure(() =>
      page.evaluate(async () => {
        const start = performance.now();
        if ((await new stores.History("plain").read("list")).length === 0) throw new Error("the list is lost");
        return performance.now() - start;
      }),
    );
    console.log(`migration: cpu ${Math.round(migration.cpu)} ms, elapsed ${Math.round(migration.elapsed)} ms`);
  });
}
