// @ts-check
// Times Messenger.search on a local store. Usage: npm run benchmark [-- MESSAGES]. It fails above the target.

import { Messenger, memoryStorage } from "../dist/app/index.js";
import { chatId, Key, Store } from "../dist/app/store.js";

const [COUNT, TARGET_MS, RUNS] = [Number(process.argv[2] ?? 100_000), 200, 5];
const WORDS = "the meeting is moved to tomorrow please bring your report and lunch café Grüße 你好 世界".split(" ");

const storage = memoryStorage();
const store = new Store(storage, console.error);
let seed = 1;
const word = () => {
  seed = (seed * 48271) % 2147483647;
  return WORDS[seed % WORDS.length];
};
for (let index = 0; index < COUNT; index++) {
  const [mid, text] = [1 + (index % 1000), `${Array.from({ length: 10 }, word).join(" ")} order${index}.`];
  const timestamp = 1_700_000_000_000 + mid * 60_000 + (seed % 60_000);
  const message = { from: "5xpigmtBF5V", id: `${seed}`, mid, timestamp, timestampNs: `${timestamp}000000`, odType: 1, text };
  store.set(Key.messages(chatId({ room: `room${Math.floor(index / 1000)}` })) + mid, { ...message, reactions: [] });
}
await store.close();

class Offline {
  binaryType = "";
  addEventListener() {}
  send() {}
  close() {}
}
const messenger = await Messenger.open({ url: "ws://127.0.0.1/tim", credentials: { token: "" }, storage, WebSocket: Offline });

/** @param {string} text @param {number} expected */
async function time(text, expected) {
  const start = performance.now();
  const { length } = await messenger.search(text);
  if (length !== expected) throw new Error(`"${text}" found ${length} messages instead of ${expected}`);
  return Math.round(performance.now() - start);
}

const first = await time("order7.", 1);
console.log(`${COUNT} messages. First search, which reads the store: ${first} ms; target ${TARGET_MS}`);
if (first > TARGET_MS) process.exitCode = 1;
for (const [text, expected] of Object.entries({ "order7.": 1, absent: 0, "CAFE 你好": 50, e: 50 })) {
  const times = [];
  for (let run = 0; run < RUNS; run++) times.push(await time(text, expected));
  const median = times.sort((one, other) => one - other)[RUNS >> 1];
  console.log(`"${text}": median ${median} ms of ${times}; target ${TARGET_MS}`);
  if (median > TARGET_MS) process.exitCode = 1;
}
await messenger.close();
