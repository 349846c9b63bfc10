// Runs the code blocks of a tutorial as a reader does, but on free ports.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect } from "@playwright/test";
import { freePort } from "../support/port.ts";

const inCheckout = (path: string) => fileURLToPath(new URL(`../../../${path}`, import.meta.url));
const run = promisify(execFile);
/** For each page of docs/how-to: the files from which it quotes, by the language of the block. */
const EXAMPLES = {
  "add-chat": { python: "examples/backend/backend.py", tsx: "examples/react/order.tsx" },
  "live-events": { python: "examples/backend/live.py", tsx: "examples/react/live.tsx" },
};

async function freePorts(count: number): Promise<number[]> {
  const ports = new Set<number>();
  while (ports.size < count) ports.add(await freePort());
  return [...ports];
}

/** Returns once the backend is serving. The SDK is installed in `app`, which replaces the block that installs it. */
export async function followTutorial(name: keyof typeof EXAMPLES, app: string, cli: string) {
  const page = await readFile(inCheckout(`docs/how-to/${name}.md`), "utf8");
  const blocks = (language: string) =>
    [...page.matchAll(new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, "gms"))].map(([, code]) => code);
  const [client, admin, backend, email] = await freePorts(4);
  const ports: Record<string, number> = { 5080: client, 5082: admin, 8000: backend, 8001: email };
  const withPorts = (text: string) => text.replace(/\b(5080|5082|8000|8001)\b/g, (port) => String(ports[port]));

  const cwd = join(app, name);
  await mkdir(join(cwd, "examples/backend"), { recursive: true });
  await cp(inCheckout("examples/email"), join(cwd, "examples/email"), { recursive: true });
  await cp(inCheckout("examples/react"), join(cwd, "examples/react"), { recursive: true, verbatimSymlinks: true });
  await rm(join(cwd, "examples/react/node_modules/@timcluster"), { recursive: true, force: true });
  for (const [language, file] of Object.entries(EXAMPLES[name])) {
    const source = await readFile(inCheckout(file), "utf8");
    for (const block of blocks(language)) expect(source).toContain(block);
    await writeFile(join(cwd, file), withPorts(source));
  }
  await run("npm", ["run", "build", "--prefix", "examples/react"], { cwd });

  const listeners = "  listeners: [{name: client, port: 5080}, {name: admin, port: 5082}]\n";
  const script = blocks("sh")
    .filter((block) => !block.startsWith("npm pack"))
    .join("")
    .replace("spec:\n", `spec:\n${listeners}`)
    .replace("unread_after_seconds: 60", "unread_after_seconds: 1")
    .replace('"slowModeSeconds": 10', '"slowModeSeconds": 300')
    .replace("cargo tim", '"$0"')
    .replaceAll("curl ", "curl --silent --show-error --fail-with-body ");
  const env = { ...process.env, TMPDIR: cwd };
  // In a process group of its own, which includes the backend and the email example.
  const shell = spawn("bash", ["-ec", withPorts(script), cli], { cwd, env, detached: true });
  const exit = once(shell, "exit");
  let output = "";
  for (const stream of [shell.stdout, shell.stderr]) stream.setEncoding("utf8").on("data", (text) => (output += text));
  const stop = async () => {
    try {
      if (shell.pid) process.kill(-shell.pid);
    } catch (error) {
      // The email example outlives a shell that has failed, but the shell may have failed before starting it.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
    await exit;
    await run(cli, ["down"], { cwd }).catch(console.error);
  };

  const address = `http://127.0.0.1:${backend}`;
  try {
    await expect.poll(async () => shell.exitCode !== null || (await fetch(address).catch(() => false))).toBeTruthy();
    expect(shell.exitCode, output).toBeNull();
  } catch (error) {
    await stop();
    throw error;
  }
  /** Sends an ordinary message of a member of the shop. */
  const sendAs = async (user: string, message: object) => {
    const token = await readFile(join(cwd, ".tim/shop/keys/administrator.token"), "utf8");
    const response = await fetch(`http://127.0.0.1:${admin}/api/v1/accounts/name:${user}/messages`, {
      method: "POST",
      headers: { authorization: `Bearer ${token.trim()}`, "content-type": "application/json" },
      body: JSON.stringify(message),
    });
    expect(response.ok, await response.text()).toBe(true);
  };
  return { address, output: () => output, sendAs, stop };
}
