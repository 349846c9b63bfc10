// Calls between browser profiles with fake devices. No STUN or TURN server outside this machine is involved.

import { writeFileSync } from "node:fs";
import { startCoturn } from "../support/coturn.ts";
import { expect, type Open, test } from "../support/fixtures.ts";
import type { Tab } from "../support/tab.ts";
import { addressOf, choose, LOGIN, logIn, openDetails, pick, press, register, reload, requestFriend } from "./steps.ts";

/** With these permissions, Chromium announces no names through multicast DNS. */
const openDevice = (open: Open) =>
  open(LOGIN, { permissions: ["microphone", "camera"], initScript: recordConnections });

type Recorded = {
  connections: RTCPeerConnection[];
  tracks: MediaStreamTrack[];
  tones: BaseAudioContext[];
  isUnplugged?: boolean;
};

/** Runs in the page. */
function recordConnections(): void {
  const recorded: Recorded = { connections: [], tracks: [], tones: [] };
  Object.assign(window, recorded);
  window.RTCPeerConnection = class extends RTCPeerConnection {
    constructor(configuration?: RTCConfiguration) {
      super(configuration);
      recorded.connections.push(this);
    }
  };
  OscillatorNode.prototype.start = function () {
    recorded.tones.push(this.context);
  };
  const { getUserMedia } = MediaDevices.prototype;
  MediaDevices.prototype.getUserMedia = async function (constraints) {
    if ((window as unknown as Recorded).isUnplugged) throw new DOMException("", "NotFoundError");
    const stream = await getUserMedia.call(this, constraints);
    recorded.tracks.push(...stream.getTracks());
    return stream;
  };
}

/** Returns the number of peer connections so far, and the kinds of the devices that are open. */
const usage = (tab: Tab) =>
  tab.page.evaluate(() => {
    const { connections, tracks } = window as unknown as Recorded;
    return [connections.length, ...tracks.filter(({ readyState }) => readyState === "live").map(({ kind }) => kind)];
  });

const received = (tab: Tab) =>
  tab.page.evaluate(async () => {
    const stats = (await (window as unknown as Recorded).connections.at(-1)?.getStats()) as unknown as Map<
      string,
      never
    >;
    const all: Record<string, string & number>[] = [...(stats?.values() ?? [])];
    const inbound = (kind: string) => all.find((each) => each.type === "inbound-rtp" && each.kind === kind);
    const byId = (id?: string) => all.find((each) => each.id === id);
    const pair = byId(all.find(({ type }) => type === "transport")?.selectedCandidatePairId);
    return {
      frames: inbound("video")?.framesDecoded ?? 0,
      samples: (inbound("audio")?.totalSamplesReceived ?? 0) - (inbound("audio")?.concealedSamples ?? 0),
      path: byId(pair?.localCandidateId)?.candidateType,
    };
  });

/** Waits until each tab has decoded further pictures and sound. */
async function decodes(...tabs: Tab[]): Promise<void> {
  for (const tab of tabs) {
    const before = await received(tab);
    await expect
      .poll(async () => (await received(tab)).frames, { intervals: [100] })
      .toBeGreaterThan(before.frames + 2);
    await expect.poll(async () => (await received(tab)).samples, { intervals: [100] }).toBeGreaterThan(before.samples);
  }
}

async function friends(open: Open): Promise<Tab[]> {
  const [alice, bob] = await Promise.all([openDevice(open), openDevice(open)]);
  await Promise.all([register(alice, "alice"), register(bob, "bob")]);
  await requestFriend(alice, await addressOf(bob));
  await bob.click("#requests button", "Accept");
  await choose(bob, "alice");
  return [alice, bob];
}

async function call(tab: Tab, kind: "Voice call" | "Video call"): Promise<void> {
  await press(tab, "Call");
  await pick(tab, kind);
}

/** Reloads the tab, and returns the frames that it receives from then on. They include the echoes of its own signals. */
async function recordSignals(tab: Tab): Promise<string[]> {
  const frames: string[] = [];
  tab.page.on("websocket", (socket) => socket.on("framereceived", ({ payload }) => frames.push(String(payload))));
  await tab.page.reload();
  await tab.shows("#connection", "Online");
  return frames;
}

const hasRecord = (tab: Tab, text: string | RegExp) => expect(tab.at(".messages .text").last()).toHaveText(text);

const playsTone = (tab: Tab) =>
  tab.page.evaluate(() => (window as unknown as Recorded).tones.some(({ state }) => state !== "closed"));

/** Returns the name of the device that the call sends from, or `screen`. */
const source = (tab: Tab, kind: string) =>
  tab.page.evaluate((kind) => {
    const senders = (window as unknown as Recorded).connections.at(-1)?.getSenders();
    const track = senders?.find(({ track }) => track?.kind === kind && track.readyState === "live")?.track;
    return track?.getSettings().displaySurface ? "screen" : track?.label;
  }, kind);

/** Ends a sent track as the browser does when its source disappears. */
const endTrack = (tab: Tab, kind: string, isUnplugged = false) =>
  tab.page.evaluate(
    ({ kind, isUnplugged }) => {
      const { connections } = Object.assign(window as unknown as Recorded, { isUnplugged });
      const track = connections
        .at(-1)
        ?.getSenders()
        .find(({ track }) => track?.kind === kind)?.track;
      track?.stop();
      track?.dispatchEvent(new Event("ended"));
    },
    { kind, isUnplugged },
  );

async function changesDevices(alice: Tab, bob: Tab): Promise<void> {
  await expect(alice.at("#call .off")).toHaveCount(0);
  await press(alice, "Call devices");
  await alice.page.getByRole("combobox", { name: "Microphone" }).selectOption("Fake Audio Input 2");
  await expect.poll(() => source(alice, "audio")).toBe("Fake Audio Input 2");
  const [speaker] = await alice.page.getByRole("combobox", { name: "Speaker" }).selectOption({ index: 1 });
  await expect(alice.at("#call audio")).toHaveJSProperty("sinkId", speaker);
  await alice.review("devices");
  await pick(alice, "Close");

  await endTrack(alice, "audio", true);
  await alice.shows("#call .error", "You cannot be heard");
  await expect(alice.at("#call .off")).toHaveAccessibleName("Mute microphone");
  await bob.shows("#call", "Their microphone is off");
  await alice.page.evaluate(() => {
    Object.assign(window, { isUnplugged: false });
    navigator.mediaDevices.dispatchEvent(new Event("devicechange"));
  });
  await expect(bob.at("#call")).not.toContainText("Their microphone is off");

  const camera = await source(alice, "video");
  await press(alice, "Share screen");
  await expect.poll(() => source(alice, "video")).toBe("screen");
  await decodes(bob);
  await alice.page.setViewportSize({ width: 390, height: 700 });
  await alice.saveScreenshot("sharing");
  await endTrack(alice, "video");
  await expect.poll(() => source(alice, "video")).toBe(camera);
}

test.describe("without a TURN server", () => {
  test.use({ clusterOptions: { attachments: true, config: "[sessions]\nper_account_max = 4\n" } });

  test("a direct call rings on all devices, decodes media and survives its node", async ({ open, cluster }) => {
    const [[alice, bob], tablet] = await Promise.all([friends(open), openDevice(open)]);
    await logIn(tablet, "bob");
    const frames = await recordSignals(alice);
    await expect(bob.page.getByRole("button", { name: "Call", exact: true })).toBeVisible();
    const startUp = bob.requests.filter((url) => !url.endsWith("/tim2"));
    expect(startUp.length, startUp.join(" ")).toBeLessThanOrEqual(15);
    expect(bob.requests.filter((url) => url.includes("/call_view-"))).toEqual([]);

    await call(alice, "Voice call");
    await bob.shows("#incoming-call", "alice");
    await pick(tablet, "Decline");
    for (const tab of [alice, bob]) await hasRecord(tab, "Voice call · Declined");
    await expect(bob.at("#incoming-call")).toHaveCount(0);

    await press(bob, "Record a voice message");
    await bob.shows("dialog", "Recording…");
    await call(alice, "Video call");
    for (const tab of [bob, tablet]) await tab.shows("#incoming-call", "Video call");
    await bob.review("ringing");
    expect([await usage(alice), await usage(bob)]).toEqual([
      [0, "audio", "video"],
      [0, "audio"],
    ]);
    expect([await usage(tablet), await playsTone(alice)]).toEqual([[0], true]);
    await pick(bob, "Answer");
    await expect(tablet.at("#incoming-call")).toHaveCount(0);
    await decodes(alice, bob);
    expect((await received(alice)).path).toMatch(/^(host|prflx)$/);
    await expect(bob.at("#call .remote")).toHaveJSProperty("readyState", 4);
    await expect(bob.at("#call audio")).toHaveJSProperty("paused", false);
    await bob.review("video");
    expect(frames.filter((frame) => frame.includes('\\"media\\"')).length).toBeGreaterThan(1);
    expect(frames.filter((frame) => /candidate:|a=ice/.test(frame))).toEqual([]);
    expect([await usage(bob), await playsTone(alice)]).toEqual([[1, "audio", "video"], false]);
    await changesDevices(alice, bob);

    await cluster.kill();
    await alice.shows("#connection", "Reconnecting");
    await decodes(alice, bob);
    await press(alice, "Mute microphone");
    await bob.shows("#call", "Their microphone is off");
    await press(alice, "Camera");
    await bob.hides("#call .remote");
    await press(bob, "Hang up");
    await expect(alice.at("#call")).toHaveCount(0);
    await bob.shows("dialog", "A call has stopped the recording");
    await cluster.start();
    for (const tab of [alice, bob]) await hasRecord(tab, /^Video call · \d+:\d\d$/);
    await tablet.shows("#conversations", /Video call · \d+:\d\d/);
    expect([await usage(alice), await usage(bob), await usage(tablet)]).toEqual([[1], [1], [0]]);
  });
});

const relayed = test.extend<{ coturn: Awaited<ReturnType<typeof startCoturn>> }>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright reads a fixture's dependencies from this pattern.
  coturn: async ({}, use) => {
    const coturn = await startCoturn();
    await use(coturn);
    await coturn.stop();
  },
  clusterOptions: ({ coturn }, use) => use({ config: coturn.config }),
});

relayed("an encrypted call is relayed by coturn, and a wrong secret is named", async ({ open, coturn }) => {
  const [alice, bob] = await friends(open);
  const setUp = async (tab: Tab) => {
    await press(tab, "Account and settings");
    await pick(tab, "Set up encryption");
    await tab.page.getByLabel("I have saved it").check();
    await pick(tab, "Set up");
    await expect(tab.at(".recovery")).toHaveCount(0);
    await pick(tab, "Close");
  };
  await Promise.all([alice, bob].map(setUp));
  await openDetails(alice);
  await press(alice, "Encrypt this chat");
  await pick(alice, "Encrypt");
  await bob.shows("#lock-state", "Encrypted");
  const frames = await recordSignals(alice);

  await call(alice, "Voice call");
  await bob.shows("#incoming-call", "alice");
  await reload(bob);
  await pick(bob, "Answer");
  for (const tab of [alice, bob]) {
    await expect(tab.at("#call")).toHaveAttribute("data-phase", "connected");
    await press(tab, "Camera");
  }
  await decodes(alice, bob);
  expect([(await received(alice)).path, (await received(bob)).path]).toEqual(["relay", "relay"]);
  await reload(alice);
  for (const tab of [alice, bob]) await hasRecord(tab, /^Voice call · \d+:\d\d$/);
  expect(frames.filter((frame) => frame.includes("timcluster.ring"))).not.toEqual([]);
  expect(frames.filter((frame) => frame.includes("timcluster.call"))).toEqual([]);

  writeFileSync(coturn.secretFile, "another secret");
  await call(alice, "Voice call");
  await pick(bob, "Answer");
  await alice.shows("#call .error", "The TURN server is unreachable or refused this call.");
  await hasRecord(bob, "Voice call · Not connected");
});

test.describe("with push", () => {
  test.use({ clusterOptions: { push: true, config: "[push]\ndelay_millis = 100\n" } });

  /** Runs in the service worker. The headless shell cannot display notifications, so the open ones are recorded. */
  function recordNotifications(): void {
    const shown = new Map<string | undefined, string>();
    Object.assign(self, { shown });
    const { prototype } = ServiceWorkerRegistration;
    prototype.showNotification = async (title, options) => void shown.set(options?.tag, title);
    prototype.getNotifications = async (filter) => [{ close: () => void shown.delete(filter?.tag) } as Notification];
  }

  test("a closed page is notified for as long as the call rings", async ({ open, cluster }) => {
    const [alice, bob] = await friends(open);
    const context = bob.page.context();
    const devTools = await context.newCDPSession(bob.page);
    let registrationId = "";
    devTools.on("ServiceWorker.workerRegistrationUpdated", ({ registrations }) => {
      registrationId =
        registrations.find(({ scopeURL }) => scopeURL.endsWith("/chat/"))?.registrationId ?? registrationId;
    });
    await devTools.send("ServiceWorker.enable");
    // A real subscription would contact a push service.
    const subscribeAt = (endpoint: string | null) => {
      Notification.requestPermission = async () => "granted";
      PushManager.prototype.subscribe = async () => ({ endpoint }) as PushSubscription;
    };
    await context.addInitScript(subscribeAt, cluster.pushEndpoint);
    await bob.page.evaluate(subscribeAt, cluster.pushEndpoint);
    await press(bob, "Account and settings");
    await bob.page.getByRole("switch", { name: "Notifications" }).click();
    await expect.poll(() => bob.page.evaluate(() => localStorage["tim.push"])).toBeDefined();
    await bob.page.goto(`${cluster.url}chat/icon.svg`);
    await alice.shows("#peer-state", "offline");
    const workers = context.serviceWorkers();
    for (const worker of workers) await worker.evaluate(recordNotifications);
    const titles = () =>
      Promise.all(
        workers.map((each) => each.evaluate(() => (self as { shown?: Map<string, string> }).shown?.get("call"))),
      );

    await call(alice, "Voice call");
    const push = { origin: new URL(cluster.url).origin, registrationId, data: await cluster.nextPush() };
    await devTools.send("ServiceWorker.deliverPushMessage", push);
    await expect.poll(titles).toContain("Incoming call");
    await bob.goto("chat");
    await bob.shows("#incoming-call", "alice");
    await press(alice, "Hang up");
    await expect(bob.at("#incoming-call")).toHaveCount(0);
    await expect.poll(titles).not.toContain("Incoming call");
    await bob.shows("#conversations", "Voice call · Missed");
  });
});
