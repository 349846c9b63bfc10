// The people directory and the profile dialog. The node's tests cover which names match.

import { test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { actOn, openDetails, pick, press, reload, startNew, users } from "./steps.ts";

const MARKUP = "<b>Zoë</b> 王小明";
const names = (tab: Tab, group: string) => tab.at(`[aria-label="${group}"] ul:not([aria-busy]) .name`);

test.describe("with the people directory", () => {
  test.use({ clusterOptions: { config: "[directory]\nenabled = true\n" } });

  test("forms find people and open rooms, and omit an unlisted person", async ({ open, logIn }) => {
    const [alice] = await users(open, ["alice"]);
    const [bob, namesake, zoe] = await Promise.all(["u1", "u2", "u3"].map((name) => logIn(name)));
    for (const each of [bob, namesake]) await each.updateProfile({ nickName: "Bob Meyer" });
    await zoe.updateProfile({ nickName: MARKUP });
    const room = await zoe.createRoom("Book club", { open: true });
    await zoe.createRoom("Board");
    // A new cluster completes its name index in the background.
    await expect.poll(async () => (await namesake.searchPeople("")).partial).toBeUndefined();
    const listed = async () => {
      const accounts = [];
      let token: string | undefined;
      do {
        const { people, next } = await zoe.searchPeople("", { token, limit: 1 });
        accounts.push(...people);
        token = next;
      } while (token);
      return accounts.map(({ name }) => name).sort();
    };
    expect(await listed()).toEqual(["Bob Meyer", "Bob Meyer", "alice"]);
    expect(await bob.searchRooms("club")).toEqual({ rooms: [{ room, topic: "Book club", members: 1 }] });

    // A form has no search if it opens before the directory's settings arrive.
    await expect(alice.at("#find")).toBeVisible();
    await startNew(alice, "Add a friend");
    await alice.at("dialog [name=account]").fill("mey");
    await expect(names(alice, "People")).toHaveText([/^Bob Meyer #/, /^Bob Meyer #/]);
    await pick(alice, "Send request");
    await alice.shows("dialog .error", "Choose one of the results.");
    await alice.review("add-friend");
    await alice.click(".results button", bob.account.slice(0, 6));
    await alice.shows("#peer-state", "friend request sent");
    expect(alice.page.url()).toContain(bob.account);

    await startNew(alice, "Find people and rooms");
    await expect(names(alice, "Open rooms")).toHaveText(["Book club"]);
    await names(alice, "Open rooms").click();
    await pick(alice, "Join");
    await alice.shows("#peer-state", "2 members");

    await startNew(alice, "Create a room");
    await alice.at("dialog [name=topic]").fill("Plans");
    await alice.page.getByLabel("Search people").fill("zoe");
    await expect(names(alice, "People")).toHaveText([MARKUP]);
    await names(alice, "People").click();
    await alice.saveScreenshot("create-room");
    await pick(alice, "Create");
    await alice.shows("#conversation .titles", /Plans.*2 members/);

    await openDetails(alice);
    await alice.hides("#details-id");
    await press(alice, "Add a member");
    await expect(alice.at("dialog[open] input:not([type=checkbox])")).toHaveCount(1);
    await alice.page.getByLabel("Name or address").fill("meyer");
    await expect(names(alice, "People")).toHaveCount(2);
    await pick(alice, "Add");
    await alice.shows("dialog .error", "Choose one of the results.");
    await alice.review("add-member");
    await names(alice, "People").first().click();
    await pick(alice, "Add");
    await expect(alice.at("#members .titles > :first-child")).toHaveText(["alice (you)", MARKUP, /^Bob Meyer/]);

    await press(alice, "Account and settings");
    await alice.at("#listed").uncheck();
    await alice.shows("#settings-state", "Searches omit you.");
    await alice.saveScreenshot("unlisted");
    expect(await listed()).toEqual(["Bob Meyer", "Bob Meyer"]);
    await reload(alice);
    await press(alice, "Account and settings");
    await alice.at("#listed:visible:not(:checked)").click();
    await alice.shows("#settings-state", "Searches find you.");
    expect(await listed()).toContain("alice");
  });
});

test("a name opens that person, also without the people directory", async ({ open, logIn }) => {
  const [alice] = await users(open, ["alice"]);
  const carol = await logIn("carol");
  await carol.updateProfile({ nickName: MARKUP });
  const room = await carol.createRoom("Plans");
  const account = (await carol.findAccount("alice")) ?? "";
  await carol.addMember(room, account);
  await carol.send({ room }, { text: "hello" });
  await alice.click("#conversations a", "Plans");
  await alice.hides("#find");
  const offers = (...labels: string[]) =>
    expect(alice.at(".person .options button")).toHaveText(["Send a message", ...labels, "Report"]);

  await alice.click(".author button", MARKUP);
  await alice.shows(".person .profile", `${MARKUP}${carol.account}`);
  await offers("Add friend", "Block");
  await alice.review("person");
  for (const label of ["Block", "Block"]) await pick(alice, label);
  await offers("Unblock");
  await expect(carol.addFriend(account)).rejects.toMatchObject({ code: 4110 });
  for (const label of ["Unblock", "Add friend"]) await pick(alice, label);
  await offers("Block");
  await carol.addFriend(account);
  await offers("Remove friend", "Block");
  await pick(alice, "Close");

  await actOn(alice, "hello", "View profile", "Report");
  await alice.shows("dialog h2", `Report ${MARKUP}`);
  for (const label of ["Cancel", "Close"]) await pick(alice, label);
  await openDetails(alice);
  await alice.click("#members button", MARKUP);
  await pick(alice, "Send a message");
  await alice.shows("#peer", MARKUP);
});

test("a search drops late responses, skips empty pages and resumes after an error", async () => {
  const module = new URL("../../../node/clients/web/contacts/directory_search.js", import.meta.url);
  const { DirectorySearch } = await import(module.href);
  const requests = new Map<string, (response: unknown) => void>();
  const fetch = (text: string, { token = "" }) => new Promise((resolve) => requests.set(text + token, resolve));
  const requested = (key: string) => expect.poll(() => requests.has(key), { intervals: [20] }).toBe(true);
  async function respond(key: string, response: unknown): Promise<void> {
    await requested(key);
    requests.get(key)?.(response instanceof Error ? Promise.reject(response) : response);
    requests.delete(key);
    await new Promise(setImmediate);
  }
  const search = new DirectorySearch(fetch, () => {});
  search.start("");
  await requested("");
  for (const text of ["b", "bo"]) search.start(text);
  await respond("bo", [[], "1"]);
  await respond("bo1", [["Bob"], "2"]);
  await respond("", [["Alice"]]);
  search.proceed();
  await respond("bo2", new Error("too many searches"));
  expect([search.found, search.error]).toEqual([["Bob"], "too many searches"]);
  search.proceed();
  await respond("bo2", [["Boris"]]);
  expect([search.found, search.error, search.canProceed, requests.size]).toEqual([
    ["Bob", "Boris"],
    undefined,
    false,
    0,
  ]);
});
