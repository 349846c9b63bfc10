// The `tim` command, run by a user in an empty directory.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync } from "node:fs";
import { expect, test } from "@playwright/test";
import type { Cluster } from "./cluster.ts";

/** Runs `tim` against one node. The password is `secret`. */
export function tim(cluster: Cluster, node: number, ...args: string[]) {
  if (!existsSync(cluster.cli)) throw new Error(`${cluster.cli} is missing; run: cargo build -p tim-cli`);
  const cwd = test.info().outputPath("terminal");
  mkdirSync(cwd, { recursive: true });
  const env = { HOME: cwd, TIM_PASSWORD: "secret" };
  const child = spawn(cluster.cli, [...args, "--url", cluster.socketUrls[node]], { cwd, env, timeout: 900_000 });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding("utf8").on("data", (text) => (output += text));
  const exit = once(child, "close");
  return {
    type: (line: string) => child.stdin.write(`${line}\n`),
    shows: (text: string) => expect.poll(() => output).toContain(text),
    /** Ends the input and waits for a successful exit. */
    async finish(): Promise<void> {
      child.stdin.end();
      expect((await exit)[0], output).toBe(0);
    },
    kill: () => child.kill(),
  };
}
