// Uses the SDK as an application does: from its tarball, installed outside the checkout.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { copyFile, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "../support/fixtures.ts";
import { WS_PACKAGE, webSocketUrl } from "./steps.ts";

const inCheckout = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
let app: string;
const run = async (file: string, ...args: string[]) => (await promisify(execFile)(file, args, { cwd: app })).stdout;

// One worker, so that the package is built once.
test.describe.configure({ mode: "default" });
test.use({ clusterOptions: { attachments: true } });

test.beforeAll(async () => {
  app = await mkdtemp(join(tmpdir(), "tim-sdk-"));
  await writeFile(join(app, "package.json"), "{}");
  const tarball = await run("npm", "pack", "--silent", "--offline", inCheckout("node/sdk"));
  await run("npm", "install", "--offline", "--no-audit", "--no-fund", `./${tarball.trim()}`);
});

test.afterAll(() => rm(app, { recursive: true }));

test("the example compiles and runs", async ({ cluster }) => {
  await copyFile(inCheckout("examples/clients/typescript/chat.mts"), join(app, "chat.mts"));
  const tools = inCheckout("e2e/browser/node_modules");
  const flags = "--strict --module nodenext --target es2022 --skipLibCheck --types node --typeRoots".split(" ");
  await run(`${tools}/.bin/tsc`, ...flags, `${tools}/@types`, "chat.mts");
  await writeFile(join(app, "ws.cjs"), `globalThis.WebSocket ??= require(${JSON.stringify(WS_PACKAGE)});`);
  const output = await run(process.execPath, "--require", "./ws.cjs", "chat.mjs", webSocketUrl(cluster));
  expect(output).toBe("1 unread: Hello, Bob\nfile: milk\n");
});

test("a page of another origin chats in Chromium, without a bundler", async ({ cluster, page }) => {
  const server = createServer(async ({ url = "" }, response) => {
    if (!url.endsWith(".js")) return response.setHeader("content-type", "text/html").end();
    const module = await readFile(join(app, "node_modules/@timcluster/client/dist", basename(url)));
    return response.setHeader("content-type", "text/javascript").end(module);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
  const results = await page.evaluate(
    async ({ url, module }) => {
      const { Client, register }: typeof import("../../../node/sdk/src/index.ts") = await import(module);
      const credentials = { name: "alice", password: "secret" };
      await register(url, credentials);
      const client = new Client({ url, credentials });
      await client.connect();
      const room = await client.createRoom("notes");
      let progress = 0;
      const file = new File(["0123456789"], "digits.txt", { type: "text/plain;charset=utf-8" });
      const attachment = await client.upload({ room }, file, { onProgress: (sent) => (progress = sent) });
      const sent = await client.send({ room }, { text: "grüß 👋", attachment });
      const range = new TextDecoder().decode(await client.download({ room }, sent.mid, { start: 2, end: 5 }));
      return [sent.text, (await client.history({ room }).next()).value.text, sent.attachment?.name, progress, range];
    },
    { url: webSocketUrl(cluster), module: "/index.js" },
  );
  expect(results).toEqual(["grüß 👋", "grüß 👋", "digits.txt", 10, "234"]);
  server.close();
});
