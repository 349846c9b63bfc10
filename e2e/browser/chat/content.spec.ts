// Markdown, mentions, pickers, voice messages and thumbnails.

import { createHash } from "node:crypto";
import type { Client } from "../../../node/clients/typescript/src/index.ts";
import { memoryStore, record, test } from "../sdk/steps.ts";
import { expect } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import {
  actOn,
  addressOf,
  choose,
  LOGIN,
  message,
  openDetails,
  pick,
  press,
  register,
  say,
  startNew,
} from "./steps.ts";

test.use({ clusterOptions: { attachments: true } });

async function befriend(client: Client, name: string, tab: Tab): Promise<void> {
  await client.updateProfile({ nickName: name });
  await client.addFriend(await addressOf(tab));
  await press(tab, `Accept ${name}`);
  await tab.shows("#conversations .name", name);
}

const ANSWER = `## Plan
> Quoted

| Step | Days |
|---|--:|
| Build | 3 |

1. Read [the guide](http://docs.example/guide) ![chart](http://tracker.example/a.png)

\`\`\`sh
echo "<b>"
\`\`\``;

test("a room is made from contacts, and has Markdown, mentions and emoji", async ({ open, logIn }) => {
  const alice = await open(LOGIN, { permissions: ["clipboard-read", "clipboard-write"] });
  const names = ["maya", "noor", "omar"];
  const [clients] = await Promise.all([Promise.all(names.map((name) => logIn(name))), register(alice, "alice")]);
  const [maya, noor, omar] = clients;
  for (const [index, client] of clients.entries()) await befriend(client, names[index], alice);
  const friend = (name: string) => alice.page.getByRole("checkbox", { name });

  await startNew(alice, "Create a room");
  await alice.page.getByLabel("Room name").fill("plans");
  await friend("maya").check();
  await pick(alice, "Create");
  await alice.shows("#peer-state", "2 members");
  const [room] = await maya.rooms();
  await omar.leaveRoom(room, { block: true });
  await openDetails(alice);
  await press(alice, "Add a member");
  await expect(alice.at(".contacts .name")).toHaveText(["noor", "omar"]);
  await friend("omar").check();
  await alice.page.getByLabel("Name or address").fill("NO");
  await expect(alice.at(".contacts .name")).toHaveText(["noor"]);
  await friend("noor").check();
  expect(await alice.accessibilityViolations()).toEqual([]);
  await pick(alice, "Add");
  // One refusal does not stop the others.
  await alice.shows("dialog .error", "omar: This account has blocked you or the room");
  expect(await noor.rooms()).toEqual([room]);
  await pick(alice, "Cancel");
  await press(alice, "Close details");

  // Only the members that the page knows are mentioned.
  await alice.at("textarea").fill("@");
  for (const name of ["maya", "noor"]) await alice.shows("#suggestions li", name);
  const received = record(maya, "message");
  await say(alice, "＠Maya hi");
  await expect.poll(() => received).toMatchObject([{ mentions: [maya.account] }]);
  expect(alice.requests.filter((url) => /markup_view|emoji_/.test(url))).toEqual([]);
  await say(alice, "`@everyone` http://chat.example/@maya/post @Noor.");
  await expect.poll(() => received[1]).toMatchObject({ mentions: [noor.account] });
  await expect(message(alice, "@everyone").locator(".mention")).toHaveText(["@Noor"]);

  await maya.send({ room }, ANSWER);
  const answer = message(alice, "Plan");
  await expect(answer.getByRole("heading")).toHaveText("Plan");
  await expect(answer.locator("blockquote")).toHaveText("Quoted");
  await expect(answer.getByRole("cell")).toHaveText(["Build", "3"]);
  await expect(answer.getByRole("cell").last()).toHaveCSS("text-align", "end");
  await expect(answer.locator("li")).toHaveText("Read the guide (docs.example) chart (tracker.example)");
  await expect(answer.getByRole("link", { name: "docs.example" })).toHaveAttribute("href", "http://docs.example/guide");
  await expect(answer.locator(".text img")).toHaveCount(0);
  await alice.shows("#conversations .preview", "maya: Plan Quoted Step");
  await press(alice, "Copy code");
  await alice.shows("#toast", "The code is copied.");
  expect(await alice.page.evaluate(() => navigator.clipboard.readText())).toBe('echo "<b>"');
  expect(await alice.accessibilityViolations()).toEqual([]);

  await maya.send({ room }, "Hello Dana\nשלום?");
  const [letter, questionMark] = await message(alice, "Dana")
    .locator(".text")
    .evaluate(({ firstChild }) =>
      [14, 15].map((offset) => {
        const range = new Range();
        range.setStart(firstChild as Text, offset);
        range.setEnd(firstChild as Text, offset + 1);
        return range.getBoundingClientRect().left;
      }),
    );
  expect(questionMark).toBeLessThan(letter);

  // The button would copy only a part of a collapsed block.
  await maya.send({ room }, `\`\`\`\n${"line\n".repeat(120)}\`\`\``);
  await expect(message(alice, "line").locator(".code")).toBeVisible();
  await expect(message(alice, "line").getByLabel("Copy code")).toHaveCount(0);
  await press(alice, "Show all");
  await expect(message(alice, "line").getByLabel("Copy code")).toHaveCount(1);

  await alice.enter("textarea", "ab", "ArrowLeft");
  for (const key of ["Tab", "Enter"]) await alice.page.keyboard.press(key);
  await expect(alice.page.getByRole("searchbox", { name: "Search emoji" })).toBeFocused();
  expect(await alice.accessibilityViolations()).toEqual([]);
  for (const key of ["ArrowDown", "ArrowDown", "ArrowRight", "ArrowUp", "Enter"]) await alice.page.keyboard.press(key);
  await expect(alice.at("textarea")).toHaveValue("a😃b");
  await expect(alice.at("textarea")).toBeFocused();
  await actOn(alice, "Plan", "More reactions");
  await alice.enter("dialog [type=search]", "Rocket");
  await expect(answer.locator(".reactions")).toHaveText("🚀 1");
});

/** Returns a PNG of noise, which is the worst case for a thumbnail. */
const noise = (tab: Tab) =>
  tab.page.evaluate(() => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 600, height: 400 });
    const pixels = Uint8ClampedArray.from({ length: 600 * 400 * 4 }, (_, at) =>
      at % 4 === 3 ? 255 : Math.random() * 256,
    );
    canvas.getContext("2d")?.putImageData(new ImageData(pixels, 600), 0, 0);
    return canvas.toDataURL().split(",")[1];
  });

/** Returns a function that counts the microphone's live tracks. */
async function watchMicrophone(tab: Tab): Promise<() => Promise<number>> {
  const tracks = await tab.page.evaluateHandle(() => {
    const [all, { mediaDevices }] = [[] as MediaStreamTrack[], navigator];
    const request = mediaDevices.getUserMedia.bind(mediaDevices);
    mediaDevices.getUserMedia = async (constraints) => {
      const stream = await request(constraints);
      all.push(...stream.getTracks());
      return stream;
    };
    return all;
  });
  return () => tracks.evaluate((all) => all.filter(({ readyState }) => readyState === "live").length);
}

for (const kind of ["plain", "encrypted"]) {
  test(`a picture has a thumbnail, and a voice message plays: ${kind}`, async ({ open, logIn }) => {
    const alice = await open(LOGIN);
    const [bob] = await Promise.all([
      logIn("bob", undefined, { encryption: memoryStore(), device: { id: "test" } }),
      register(alice, "alice"),
    ]);
    await befriend(bob, "bob", alice);
    await choose(alice, "bob");
    const chat = { account: await addressOf(alice) };
    if (kind === "encrypted") {
      await bob.encryption.create(await bob.encryption.generateRecoveryKey(), "test");
      await press(alice, "Account and settings");
      await pick(alice, "Set up encryption");
      await alice.page.getByLabel("I have saved it").check();
      await pick(alice, "Set up");
      await expect(alice.at(".recovery")).toHaveCount(0);
      await expect(alice.at("#my-fingerprint")).not.toBeEmpty();
      await pick(alice, "Close");
      await bob.encryption.enable(chat);
      await alice.shows("#lock-state", "Encrypted");
    }
    const received = record(bob, "message");
    const downloads: string[] = [];
    alice.page.on("request", (request) => {
      if (request.method() === "GET" && request.url().includes("/attachments/")) downloads.push(request.url());
    });

    const buffer = Buffer.from(await noise(alice), "base64");
    await alice.at(".composer [type=file]").setInputFiles({ name: "noise.png", mimeType: "image/png", buffer });
    await alice.enter("dialog [name=caption]", "look");
    await alice.shows("[data-state=sent] .text", "look");
    await actOn(alice, "look", "Edit");
    await say(alice, "look here");
    await alice.shows(".meta", "edited");
    await alice.page.reload();
    await expect(alice.at(".picture img")).toHaveAttribute("src", /^blob:/);
    await expect
      .poll(() => alice.at(".picture img").evaluate((it: HTMLImageElement) => it.naturalWidth))
      .toBeLessThan(481);
    const [picture] = (await bob.historyPage(chat)).messages;
    expect(picture).toMatchObject({ text: "look here", extend: { "media.thumbnail": "image/jpeg" } });
    expect(picture.data?.length).toBeLessThanOrEqual(16_384);
    expect(Boolean(picture.encrypted)).toBe(kind === "encrypted");
    // A client that knows nothing of thumbnails gets the file.
    const hash = (bytes: Uint8Array) => createHash("sha256").update(bytes).digest("hex");
    expect(hash(await bob.download(chat, picture.mid))).toBe(hash(buffer));
    expect(downloads).toEqual([]);
    await press(alice, "noise.png");
    await expect(alice.at(".viewer img")).toHaveJSProperty("naturalWidth", 600);
    await pick(alice, "Close");

    const liveTracks = await watchMicrophone(alice);
    await press(alice, "Record a voice message");
    await alice.shows(".recording", "/ 5:00");
    expect(await liveTracks()).toBe(1);
    await pick(alice, "Cancel");
    await expect.poll(liveTracks).toBe(0);
    await press(alice, "Record a voice message");
    await alice.shows(".recording", /^(?!0:00)/);
    // The page's clock jumps to the limit.
    await alice.page.evaluate(() => {
      const now = performance.now.bind(performance);
      performance.now = () => now() + 300_000;
    });
    await alice.shows("dialog [role=status]", "The recording has stopped.");
    expect(await liveTracks()).toBe(0);
    downloads.length = 0;
    await pick(alice, "Send");
    await alice.shows(".voice", "5:00");
    await expect
      .poll(() => received.slice(1))
      .toMatchObject([{ attachment: { mediaType: "audio/webm" }, extend: { "media.voice_millis": "300000" } }]);
    if (kind === "plain") expect(await alice.accessibilityViolations()).toEqual([]);
    expect(downloads).toEqual([]);
    await press(alice, "Play voice message");
    await expect(alice.at(".voice audio")).toHaveJSProperty("ended", true);
    expect(await alice.at(".voice audio").evaluate((it: HTMLAudioElement) => it.currentTime)).toBeGreaterThan(0.1);
  });
}
