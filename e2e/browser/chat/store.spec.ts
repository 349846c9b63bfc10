// The page's stores in a browser: encryption, migration and failures. They need no cluster.

import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { test as base, expect, type Page } from "@playwright/test";
import { type Entries, fillLocalStorage, openStores, storedIn } from "../support/stores.ts";

const test = base.extend({ page: async ({ context }, use) => use(await openStores(context)) });

const KEY = { name: "AES-GCM", length: 256, extractable: false };
const DEVICE: Entries = [["device", '{"account":"me"}']];
const WORK: Entries = [...DEVICE, ["draft/bob/", "secret draft"], ["outbox/1", "secret reply"]];
const HISTORY: Entries = [
  ["list", "secret list"],
  ["chat/bob", "secret preview"],
  ...Array.from({ length: 400 }, (_, mid): Entries[0] => [`message/bob/${mid}`, `secret 你好 ${mid}`]),
  ["message/bobby/1", "secret of another chat"],
];

const sorted = (entries: Entries) => [...entries].sort();
const databases = async (page: Page) => Object.keys((await storedIn(page)).databases).sort();
const readHistory = (page: Page, prefix = "") =>
  page.evaluate((prefix) => new stores.History("alice").read(prefix), prefix).then(sorted);
const readWork = (page: Page) => page.evaluate(() => new stores.LoginArea("alice").read("")).then(sorted);

/** Stores entries as the pages of 0.5.0 and 0.6.0 do. */
const storePlain = (page: Page, work: Entries, history: Entries = []) =>
  page.evaluate(
    async ([work, history]) => {
      localStorage["tim.drafts.alice"] = JSON.stringify(JSON.stringify(work));
      if (history.length > 0) await stores.indexedDbStorage("tim.history.alice").write(history);
    },
    [work, history],
  );

/** Returns the drafts and outbox of a user who stays logged in, after these changes. */
const openWork = (page: Page, changes: Entries = []) =>
  page.evaluateHandle(async (changes) => {
    const area = new stores.LoginArea("alice");
    await area.read("");
    await area.persist(true);
    await area.write(changes);
    return area;
  }, changes);

test("the stores hold no text and no extractable key, and a logout leaves nothing", async ({ page }) => {
  const area = await openWork(page, WORK);
  const history = await page.evaluateHandle(() => new stores.History("alice"));
  await history.evaluate((it, entries) => it.write(entries), HISTORY);
  const stored = await storedIn(page);
  expect(JSON.stringify(stored)).not.toContain("secret");
  expect(Object.values(stored.databases).map(({ key }) => key)).toEqual([KEY, KEY]);
  expect([await readWork(page), await readHistory(page)]).toEqual([sorted(WORK), sorted(HISTORY)]);

  await history.evaluate((it) => it.write([["message/bob/32", undefined]]));
  const left = HISTORY.filter(([key]) => key.startsWith("message/bob/") && key !== "message/bob/32");
  expect(await readHistory(page, "message/bob/")).toEqual(sorted(left));
  expect(await readHistory(page, "chat/bob")).toEqual([["chat/bob", "secret preview"]]);

  for (const store of [area, history]) await store.evaluate((it: { erase(): void }) => void it.erase());
  await expect.poll(() => storedIn(page)).toEqual({ localStorage: {}, sessionStorage: {}, databases: {} });
});

test("a removal erases every store of its owner, and none of another user", async ({ page }) => {
  const fill = (name: string) =>
    page.evaluate(
      async ([name, work]) => {
        const all = stores as unknown as Record<string, (id: string, area: string) => { set(value: string): void }>;
        for (const [id, area] of [
          [name, "localStorage"],
          [`address of ${name}`, "sessionStorage"],
        ]) {
          for (const slot of ["savedCall", "savedWork", "joinRequests"]) all[slot](id, area).set("secret");
          for (const key of [id, `${id}.outbox`]) await stores.deviceStore().save(key, Uint8Array.of(1), undefined);
          const drafts = new stores.LoginArea(id);
          await drafts.read("");
          await drafts.persist(true);
          await drafts.write(work);
          all.plainDrafts(id, area).set("secret");
          await new stores.History(id).write(work);
          await stores.indexedDbStorage(`tim.history.${id}`).write(work);
        }
      },
      [name, WORK] as const,
    );
  await fill("bob");
  const bobs = await storedIn(page);
  await fill("alice");
  await page.evaluate(() => {
    for (const key of ["name", "push", "notify", "declined"]) localStorage[`tim.${key}`] = '"alice"';
    const ids = ["alice", "address of alice"];
    return stores.eraseStores({ names: ids, accounts: ids }, "removal");
  });
  await expect.poll(() => storedIn(page)).toEqual(bobs);
});

test("a logout during the creation of the keys leaves nothing", async ({ page }) => {
  await page.evaluate(async (work) => {
    const eraseAtNextKey = (store: { erase(): void }, database: string) => {
      crypto.subtle.generateKey = (async (...given: unknown[]) => {
        Reflect.deleteProperty(crypto.subtle, "generateKey");
        store.erase();
        await new Promise((resolve) => indexedDB.deleteDatabase(database).addEventListener("success", resolve));
        return Reflect.apply(crypto.subtle.generateKey, crypto.subtle, given);
      }) as never;
    };
    const [area, history] = [new stores.LoginArea("alice"), new stores.History("alice")];
    await area.write(work);
    eraseAtNextKey(area, "tim.key.alice");
    await area.persist(true);
    eraseAtNextKey(history, "tim.history.v2:alice");
    await history.write(work);
  }, WORK);
  await expect.poll(() => storedIn(page)).toEqual({ localStorage: {}, sessionStorage: {}, databases: {} });
});

const FIXTURES = new URL("../../fixtures/", import.meta.url);

test("each release's plaintext opens whole, and is replaced", async ({ page }) => {
  const archives = readdirSync(FIXTURES).map((name) => new URL(`${name}/apps.tar.gz`, FIXTURES));
  expect(archives.filter(existsSync).length).toBeGreaterThan(0);
  for (const archive of archives.filter(existsSync)) {
    const json = execFileSync("tar", ["-xzOf", fileURLToPath(archive), "--wildcards", "*tina.json"]);
    const entries: Entries = JSON.parse(String(json)).plain;
    const work = entries.filter(([key]) => /^(device|draft|targets|outbox)/.test(key));
    const history = entries.filter((entry) => !work.includes(entry));
    await storePlain(page, work, history);
    const area = await openWork(page);
    await readHistory(page);
    await expect.poll(() => databases(page)).toEqual(["tim.history.v2:alice", "tim.key.alice"]);
    expect(JSON.stringify(await storedIn(page))).not.toContain("conversation");
    expect([await readWork(page), await readHistory(page)]).toEqual([sorted(work), sorted(history)]);
    await area.evaluate((it) => void [it.erase(), new stores.History("alice").erase()]);
  }
});

/** What the page of 0.7.0 stored for these entries, with 32 bytes of 7 as both keys. */
const ENCRYPTED = JSON.parse(readFileSync(new URL("storage-0.7.0.json", import.meta.url), "utf8"));

test("the encrypted stores of 0.7.0 open whole, and each entry can be deleted", async ({ page }) => {
  await page.evaluate(async (released) => {
    Object.assign(localStorage, released.localStorage);
    const key = await crypto.subtle.importKey("raw", new Uint8Array(32).fill(7), "AES-GCM", false, [
      "encrypt",
      "decrypt",
    ]);
    for (const [name, entries] of Object.entries<object>(released.databases)) {
      await stores.indexedDbStorage(name).write(Object.entries<never>({ ...entries, key } as never));
    }
  }, ENCRYPTED);
  expect([await readWork(page), await readHistory(page)]).toEqual([ENCRYPTED.work, ENCRYPTED.history]);
  // It fails if an entry now belongs to another pack.
  await page.evaluate(
    (entries: Entries) => new stores.History("alice").write(entries.map(([key]) => [key, undefined])),
    ENCRYPTED.history,
  );
  expect(await readHistory(page)).toEqual([]);
});

for (const step of ["encrypt", "put", "deleteDatabase"] as const) {
  test(`a migration that a crash interrupts at ${step} loses nothing`, async ({ page }) => {
    await storePlain(page, WORK, HISTORY);
    await page.evaluate(
      (step) =>
        new Promise<void>((crashed) => {
          const { put } = IDBObjectStore.prototype;
          const hang = () => new Promise<never>(() => crashed());
          if (step === "encrypt") crypto.subtle.encrypt = hang;
          else if (step === "deleteDatabase") indexedDB.deleteDatabase = hang as never;
          else {
            IDBObjectStore.prototype.put = function (value, key) {
              const request = put.call(this, value, key);
              // A transaction with an endless chain of requests never commits.
              const extend = () => this.count().addEventListener("success", extend);
              if (String(key).includes("bobby")) request.addEventListener("success", () => [extend(), crashed()]);
              return request;
            };
          }
          void new stores.LoginArea("alice").persist(true);
          void new stores.History("alice").read("list");
        }),
      step,
    );
    await page.reload();
    expect([await readWork(page), await readHistory(page)]).toEqual([sorted(WORK), sorted(HISTORY)]);
    await expect.poll(() => databases(page)).not.toContain("tim.history.alice");
  });
}

test("two stores that migrate at the same time, as in two tabs, share one key", async ({ page }) => {
  await storePlain(page, WORK, HISTORY);
  const counts = await page.evaluate(async () => {
    const both = [new stores.History("alice"), new stores.History("alice")];
    const { generateKey } = SubtleCrypto.prototype;
    let keys = 0;
    crypto.subtle.generateKey = ((...given: unknown[]) => {
      keys++;
      return Reflect.apply(generateKey, crypto.subtle, given);
    }) as never;
    return [...(await Promise.all(both.map(async (it) => (await it.read("")).length))), keys];
  });
  expect(counts).toEqual([HISTORY.length, HISTORY.length, 1]);
});

test("a tab that has lost its turn leaves the outbox alone", async ({ page }) => {
  await storePlain(page, WORK);
  const before = (await storedIn(page)).localStorage;
  await page.evaluate(() => new stores.LoginArea("alice").persist(true, () => false));
  expect((await storedIn(page)).localStorage).toEqual(before);
});

test("a damaged history is dropped", async ({ page }) => {
  await page.evaluate(async (entries) => {
    await new stores.History("alice").write(entries);
    await stores.indexedDbStorage("tim.history.v2:alice").write([["pack/list.", "damaged"]]);
  }, HISTORY);
  expect(await readHistory(page)).toEqual([]);
  await expect.poll(() => databases(page)).toEqual([]);
});

test("what an older page has queued since is merged, unless the name has passed to another account", async ({
  page,
}) => {
  await openWork(page, WORK);
  const later: Entries = [["outbox/2", "after a rollback"]];
  await storePlain(page, [...DEVICE, ...later]);
  expect(await readWork(page)).toEqual(sorted([...WORK, ...later]));
  const other: Entries = [["device", '{"account":"other"}'], ...later];
  await storePlain(page, other);
  expect(await readWork(page)).toEqual(other);
});

for (const format of ["encrypted", "plaintext"]) {
  test(`in a full localStorage with ${format} drafts, a message is saved if a reload finds it`, async ({ page }) => {
    const work: Entries = [...WORK, ["outbox/2", "discarded"]];
    await (format === "encrypted" ? openWork(page, work) : storePlain(page, work));
    await fillLocalStorage(page);
    const area = await openWork(page, [["outbox/3", "no room ".repeat(20)]]);
    await area.evaluate((it) => it.write([["outbox/2", undefined]]));
    const saved = () => area.evaluate((it) => ["1", "2", "3"].filter((id) => it.isSaved(id)));
    expect([await saved(), await readWork(page)]).toEqual([["1"], sorted(WORK)]);

    await page.evaluate(() => localStorage.removeItem("filler"));
    await area.evaluate((it) => it.write([["draft/bob/", undefined]]));
    expect(await saved()).toEqual(["1", "3"]);
    expect((await readWork(page)).map(([key]) => key)).toEqual(["device", "outbox/1", "outbox/3"]);
  });
}

test("an outbox whose key is unreadable for now is not replaced", async ({ page }) => {
  await openWork(page, WORK);
  const isSaved = await page.evaluate(async () => {
    indexedDB.open = () => {
      throw new DOMException("the disk has failed", "UnknownError");
    };
    const area = new stores.LoginArea("alice");
    await area.read("");
    Reflect.deleteProperty(indexedDB, "open");
    await area.persist(true);
    await area.write([["outbox/2", "new"]]);
    return area.isSaved("2");
  });
  expect([isSaved, await readWork(page)]).toEqual([false, sorted(WORK)]);
});

test("a key that the browser deletes is reported at a start, and replaced for the next message", async ({ page }) => {
  const area = await openWork(page, WORK);
  const hasLostCopy = await page.evaluate(async () => {
    indexedDB.deleteDatabase("tim.key.alice");
    const other = new stores.LoginArea("alice");
    await other.read("");
    return other.hasLostCopy;
  });
  await area.evaluate((it) => it.write([["outbox/2", "new"]]));
  expect([hasLostCopy, await readWork(page)]).toEqual([true, sorted([...WORK, ["outbox/2", "new"]])]);
});

test("without WebCrypto, both stores stay as they were", async ({ context }) => {
  const page = await openStores(context, "http://chat.example");
  await storePlain(page, WORK, HISTORY);
  const area = await openWork(page, [["outbox/2", "new"]]);
  expect(await area.evaluate((it) => it.isSaved("2"))).toBe(true);
  expect(await readHistory(page)).toEqual(sorted(HISTORY));
  expect(await readWork(page)).toEqual(sorted([...WORK, ["outbox/2", "new"]]));
});
