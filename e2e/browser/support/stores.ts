// Runs the page's stores in a browser, without the rest of the page and without a cluster.

import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { type BrowserContext, expect, type Page } from "@playwright/test";
import type { AppStorage } from "../../../node/clients/typescript/src/app/index.ts";
import type { DeviceStore } from "../../../node/clients/typescript/src/index.ts";

export type Entries = [key: string, value: string][];

interface LoginArea extends AppStorage {
  hasLostCopy: boolean;
  persist(stays: boolean, isWanted?: () => boolean): Promise<boolean>;
  isSaved(id: string): boolean;
  erase(): void;
}

declare global {
  /** In a page of `openStores`. */
  const stores: typeof import("../../../node/clients/typescript/src/app/index.ts") & {
    History: new (name: string) => AppStorage & { erase(): void };
    LoginArea: new (name: string) => LoginArea;
    eraseOtherHistories(): Promise<void>;
    eraseStores(owner: { names: string[]; accounts: string[] }, ending: "logout" | "removal"): Promise<void>;
    deviceStore(): DeviceStore;
  };
}

const WEB = new URL("../../../node/clients/web/", import.meta.url);
const MODULES = ["@timcluster/client/app", "./account/history.js", "./account/login_area.js", "./shared/storage.js"];
let script: string | undefined;

/** Opens an empty page. Only the default origin is a secure context. No request leaves the browser. */
export async function openStores(context: BrowserContext, origin = "https://chat.example"): Promise<Page> {
  script ??= createRequire(WEB)("esbuild").buildSync({
    stdin: { contents: MODULES.map((name) => `export * from "${name}";`).join(""), resolveDir: fileURLToPath(WEB) },
    tsconfig: fileURLToPath(new URL("tsconfig.json", WEB)),
    bundle: true,
    globalName: "stores",
    logLevel: "error",
    write: false,
  }).outputFiles[0].text;
  const page = await context.newPage();
  await page.route("**", (route) => route.fulfill({ contentType: "text/html", body: `<script>${script}</script>` }));
  await page.goto(origin);
  return page;
}

/** Returns all that a page's origin has in Web Storage and IndexedDB. A key appears as its properties, and bytes as text. */
export const storedIn = (page: Page) =>
  page.evaluate(async () => {
    const result = <T>(request: IDBRequest<T>) =>
      new Promise<T>((resolve) => request.addEventListener("success", () => resolve(request.result)));
    const databases: Record<string, Record<string, unknown>> = {};
    for (const { name = "" } of await indexedDB.databases()) {
      const request = indexedDB.open(name);
      // It has been deleted since it was listed.
      request.onupgradeneeded = () => request.transaction?.abort();
      const failed = new Promise<void>((resolve) => request.addEventListener("error", () => resolve()));
      const database = await Promise.race([result(request), failed]);
      if (!database) continue;
      const store = database.transaction(database.objectStoreNames[0]).objectStore(database.objectStoreNames[0]);
      const [keys, values] = await Promise.all([result(store.getAllKeys()), result(store.getAll())]);
      database.close();
      const shown = values.map((it) => {
        if (it instanceof Uint8Array) return new TextDecoder().decode(it);
        return it?.algorithm ? { ...it.algorithm, extractable: it.extractable } : it;
      });
      databases[name] = Object.fromEntries(keys.map((key, index) => [key, shown[index]]));
    }
    return { localStorage: { ...localStorage }, sessionStorage: { ...sessionStorage }, databases };
  });

/** Expects that a page's origin holds nothing but the device's ID, in any kind of storage. */
export async function expectErased(page: Page): Promise<void> {
  const left = async () => {
    const { databases, ...areas } = await storedIn(page);
    const entries = Object.values(databases).flatMap(Object.entries);
    return { ...areas, entries, caches: await page.evaluate(() => caches.keys()) };
  };
  const localStorage = { "tim.device": expect.any(String) };
  await expect.poll(left).toEqual({ localStorage, sessionStorage: {}, entries: [], caches: [] });
}

/** Leaves no room in `localStorage`, until the entry `filler` is removed. */
export const fillLocalStorage = (page: Page) =>
  page.evaluate(() => {
    const fits = (key: string, text: string) => {
      try {
        localStorage.setItem(key, text);
        return true;
      } catch {
        return false;
      }
    };
    fits("filler", "x".repeat(1 << 22));
    for (let size = 1 << 21; size >= 64; size >>= 1) fits(`filler ${size}`, "x".repeat(size));
    // If even its name does not fit, fewer characters are free than any test needs.
    for (let text = ""; fits("+", text); ) text += "x";
  });
