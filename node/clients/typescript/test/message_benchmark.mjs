// Prints the CPU time and the bytes written for one incoming message and the sync after it. Usage: npm run benchmark.

import { countingStorage, FakeList, openLarge } from "./large_account.mjs";

const [MESSAGES, RUNS, ACTIVE] = [500, 5, 100];

const apps = [];
for (const [size, token] of ["short", "growing"].flatMap((token) => [100, 10_000].map((size) => [size, token]))) {
  const storage = countingStorage();
  const app = await openLarge(new FakeList(size, token === "short"), storage);
  apps.push({ ...app, size, token, storage, firstSync: storage.bytes, micros: [], bytes: [] });
}
// The sizes alternate, and the first run only warms up the compiler.
for (let run = 0; run <= RUNS; run++) {
  for (const { size, storage, receive, micros, bytes } of apps) {
    const [cpu, written] = [process.cpuUsage(), storage.bytes];
    for (let count = 0; count < MESSAGES; count++) await receive((count % ACTIVE) * (size / ACTIVE));
    const { user, system } = process.cpuUsage(cpu);
    if (run > 0) micros.push((user + system) / MESSAGES);
    if (run > 0) bytes.push((storage.bytes - written) / MESSAGES);
  }
}
const median = (values) => Math.round(values.sort((one, other) => one - other)[RUNS >> 1]);
for (const { messenger, size, token, firstSync, micros, bytes } of apps) {
  console.log(`${size} conversations, ${token} token: ${median(micros)} µs and ${median(bytes)} bytes per message, first sync ${firstSync} bytes`);
  await messenger.close();
}
