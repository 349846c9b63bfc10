import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";

/** Above the ports of the Rust tests and `tim up`, and below the ephemeral range, from which any socket may take one. */
const FIRST = 32_000;
const BLOCKS = 12;
const BLOCK_SIZE = 64;

/** Returns a port for a server that starts later. Each worker has its own block of ports. */
export async function freePort(): Promise<number> {
  const first = FIRST + (Number(process.env.TEST_PARALLEL_INDEX ?? 0) % BLOCKS) * BLOCK_SIZE;
  const offset = randomInt(BLOCK_SIZE);
  for (let tried = 0; tried < BLOCK_SIZE; tried++) {
    const port = first + ((offset + tried) % BLOCK_SIZE);
    const server = createServer().listen(port, "127.0.0.1");
    if (!(await once(server, "listening").catch(() => false))) continue;
    await once(server.close(), "close");
    return port;
  }
  throw new Error(`no port of 127.0.0.1 is free from ${first} to ${first + BLOCK_SIZE - 1}`);
}
