// A call: the dialog of an incoming one, and the panel above the chats while it lasts.

import { alertUser, ringBack } from "./call_alert.js";
import { applySpeaker, showDevices } from "./call_devices.js";
import { callName, drawing, OUTCOMES, PHONE } from "./call_button.js";
import { button, byId, drawAvatar, element, keepFocus, setText, toast } from "../shared/dom.js";
import { describe } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { callDevices, savedCall } from "../shared/storage.js";
import { Calls, formatDuration } from "@timcluster/client/calls";
import { TimError } from "@timcluster/client";

/** @import { Chat } from "../chat.js" */
/** @import { Call } from "@timcluster/client/calls" */

const MICROPHONE = "M9 6a3 3 0 0 1 6 0v6a3 3 0 0 1-6 0zM5 12a7 7 0 0 0 14 0m-7 7v3";
const SCREEN = "M3 4h18v13H3zm5 17h8m-4-7V8m-3 2 3-3 3 3";
const SLIDERS = "M4 7h16M4 17h16M9 4v6m6 4v6";
const EXPAND = "M4 9V4h5m6 0h5v5m0 6v5h-5m-6 0H4v-5";
const CROSSED_OUT = "M3 3l18 18";
const CAMERA = "M3 7h12v10H3zm12 4 6-3v8l-6-3";

/** By a `TimError`'s reason, or a device error's name. */
const PROBLEMS = new Map([
  ["noWebRtc", t`Calls need HTTPS and a browser with WebRTC.`],
  ["inCall", t`You already have a call.`],
  ["noResponse", t`The other device did not respond. It may have lost its connection.`],
  ["peerFailed", t`The other device could not set up the call.`],
  ["noRelay", t`There is no direct path to the other device. Ask an administrator to set up a TURN server.`],
  ["relayUnreachable", t`The TURN server is unreachable or refused this call. Ask an administrator to check it.`],
  ["noPath", t`The other device is unreachable, even through the TURN server. Try another network.`],
  ["connectionLost", t`The connection to the other device was lost.`],
  ["NotAllowedError", t`The browser blocks the microphone or camera. Allow them in its settings for this site.`],
  ["NotFoundError", t`No microphone or camera was found.`],
  ["NotReadableError", t`The microphone or camera is in use by another program.`],
]);

/** @type {Record<string, string | undefined>} */
const PHASES = {
  calling: t`Ringing…`,
  answering: t`Connecting…`,
  connecting: t`Connecting…`,
  reconnecting: t`Reconnecting…`,
};

/** @param {unknown} error */
function explain(error) {
  const name = error instanceof TimError ? error.reason : error instanceof DOMException ? error.name : "";
  return PROBLEMS.get(name ?? "") ?? describe(error, "direct");
}

/** @param {unknown} error */
const report = (error) => toast(explain(error));

const styled = new Promise((resolve) => {
  const { href } = new URL("chat/call.css", location.href);
  document.head.append(element("link", { rel: "stylesheet", href, onload: resolve, onerror: resolve }));
});

/** @type {WeakMap<Chat, ReturnType<typeof callView>>} */
const views = new WeakMap();

/** @param {Chat} chat */
export async function callsOf(chat) {
  await styled;
  const view = views.get(chat) ?? callView(chat);
  views.set(chat, view);
  return view;
}

/** @param {Chat} chat */
function callView(chat) {
  const calls = new Calls(chat.client, { devices: callDevices.get(), store: savedCall(chat.me) });
  /** @type {{key: string, draw: (call: Call) => void, close: () => void} | undefined} */
  let shown;
  const draw = () => calls.current && shown?.draw(calls.current);
  chat.watchers.add(draw);
  calls.on("change", (call) => {
    const { id, phase, endReason, outgoing } = call;
    const key = `${id} ${phase === "ringing"}`;
    chat.inCall = phase !== "ended";
    // The panel stays to show the cause of a failure.
    const isOver = phase === "ended" && !(endReason === "failed" && chat.client.state !== "closed");
    if (isOver || shown?.key !== key) {
      keepFocus(() => shown?.close());
      shown = isOver ? undefined : { key, ...(phase === "ringing" ? incomingView : panelView)(chat, calls, call) };
    }
    if (outgoing && isOver && OUTCOMES[endReason ?? ""] && endReason !== "missed")
      toast(OUTCOMES[endReason ?? ""] ?? "");
    draw();
    chat.changed();
  });
  const lifetime = new AbortController();
  const { signal } = lifetime;
  const isTalking = () => chat.inCall && calls.current?.phase !== "ringing";
  addEventListener("beforeunload", (event) => isTalking() && event.preventDefault(), { signal });
  addEventListener("pagehide", () => isTalking() && calls.hangUp(), { signal });
  chat.client.on("state", ({ state }) => {
    if (state !== "closed") return;
    lifetime.abort();
    shown?.close();
  });
  return {
    /** @param {Parameters<Calls["receive"]>[0]} message */
    receive: (message) => calls.receive(message),
    /** @param {string} account @param {boolean} video */
    start: (account, video) => calls.start(account, { video }).catch(report),
  };
}

/** @param {Chat} chat @param {Calls} calls @param {Call} call */
function incomingView(chat, calls, { peer, video }) {
  const [avatar, name] = [element("span"), element("strong", { dir: "auto" })];
  const error = element("p", { className: "error", role: "alert" });
  /** @param {boolean} withCamera */
  const answer = (withCamera) => calls.answer({ video: withCamera }).catch((cause) => setText(error, explain(cause)));
  const buttons = element(
    "p",
    { className: "buttons" },
    button(t`Decline`, () => calls.hangUp(), { className: "danger" }),
    video ? button(t`Answer without camera`, () => answer(false)) : "",
    button(t`Answer`, () => answer(video), { className: "primary" }),
  );
  // The focus is not on a button, so that a user who is typing does not answer by accident.
  const properties = { className: "profile", tabIndex: -1, autofocus: true };
  const profile = element("div", properties, avatar, name, element("span", {}, callName(video)));
  const fields = element("div", { className: "fields" }, profile, error, buttons);
  const dialog = element("dialog", { id: "incoming-call", ariaLabel: t`Incoming call` }, fields);
  dialog.addEventListener("cancel", () => calls.hangUp());
  document.body.append(dialog);
  dialog.showModal();
  const silence = chat.summary({ account: peer }).muted ? undefined : alertUser();
  return {
    draw() {
      const subject = chat.people.subject(peer);
      drawAvatar(avatar, subject);
      setText(name, subject.name);
    },
    close() {
      if (dialog.isConnected) silence?.();
      dialog.close();
      dialog.remove();
    },
  };
}

/** @param {HTMLMediaElement} player @param {MediaStream | undefined} stream */
function play(player, stream) {
  if (player.srcObject !== (stream ?? null)) player.srcObject = stream ?? null;
}

/** @param {string} shape @param {string} label @param {() => unknown} action */
const control = (shape, label, action) =>
  button(drawing(shape), action, { className: "icon", ariaLabel: label, title: label });

/** @param {HTMLElement} node @param {string} shape @param {boolean} isOn */
function drawDevice(node, shape, isOn) {
  node.classList.toggle("off", !isOn);
  node.querySelector("path")?.setAttribute("d", isOn ? shape : shape + CROSSED_OUT);
}

/** @param {Calls} calls @param {HTMLAudioElement} sound */
function controlsView(calls, sound) {
  let [isHeard, isSeen, isSharing] = [false, false, false];
  /** @type {HTMLDialogElement | undefined} */
  let sheet;
  const mute = control(MICROPHONE, t`Mute microphone`, () => calls.setMuted(isHeard));
  const camera = control(CAMERA, t`Camera`, () => calls.setCamera(!isSeen).catch(report));
  // Cancelling the browser's picker gives the same error as a system that forbids sharing.
  const notShared = () => toast(t`The screen is not shared. The browser or the system may need your permission.`);
  const screen = control(SCREEN, t`Share screen`, () =>
    calls.setScreen(!isSharing).catch(isSharing ? report : notShared),
  );
  const devices = control(SLIDERS, t`Call devices`, () => {
    sheet = showDevices(calls, sound, explain);
  });
  const hangUp = control(PHONE, t`Hang up`, () => calls.hangUp());
  hangUp.className = "icon primary hang-up";
  screen.hidden = !navigator.mediaDevices?.getDisplayMedia;
  return {
    node: element("div", { className: "switches" }, mute, camera, screen, devices, hangUp),
    /** @param {Call} call */
    draw({ sending }) {
      [isHeard, isSeen, isSharing] = [sending.audio, sending.video && !sending.screen, Boolean(sending.screen)];
      drawDevice(mute, MICROPHONE, isHeard);
      drawDevice(camera, CAMERA, isSeen);
      mute.ariaPressed = String(!isHeard);
      camera.ariaPressed = String(isSeen);
      screen.ariaPressed = String(isSharing);
      screen.classList.toggle("primary", isSharing);
    },
    close: () => sheet?.close(),
  };
}

/** @param {Call} call */
function statusOf({ phase, sending, receiving }) {
  if (phase === "ended") return t`The call failed.`;
  const notes = [
    PHASES[phase] ?? (!receiving.audio && t`Their microphone is off`),
    sending.screen && t`You are sharing your screen`,
  ];
  return notes.filter(Boolean).join(" · ");
}

/** @param {Chat} chat @param {Calls} calls @param {Call} first */
function panelView(chat, calls, first) {
  let call = first;
  /** @param {string} className */
  const picture = (className) =>
    element("video", { className, autoplay: true, muted: true, playsInline: true, ariaHidden: "true" });
  const [remote, local, sound] = [picture("remote"), picture("local"), element("audio", { autoplay: true })];
  const [avatar, name] = [element("span"), element("h2", { dir: "auto" })];
  const [state, duration] = [element("span", { role: "status" }), element("span", { role: "timer" })];
  const error = element("p", { className: "error", role: "alert" });
  const controls = controlsView(calls, sound);
  const enlarge = control(EXPAND, t`Full screen`, () => remote.requestFullscreen().catch(report));
  const dismiss = button(t`Close`, () => keepFocus(close));
  const titles = element("div", { className: "titles" }, name, element("p", {}, duration, " ", state));
  const bar = element("div", { className: "bar" }, avatar, titles, controls.node, dismiss);
  const stage = element("div", { className: "stage" }, remote, local, enlarge);
  const node = element("section", { id: "call", ariaLabel: t`Call` }, stage, bar, error, sound);
  const timer = setInterval(() => draw(call), 1000);
  let silence = first.phase === "calling" ? ringBack() : undefined;
  const findSpeaker = () => applySpeaker(sound);
  navigator.mediaDevices?.addEventListener("devicechange", findSpeaker);
  findSpeaker();
  byId("view").before(node);
  // The voice recorder gives way until the panel closes, and then learns whether the user is still logged in.
  const closed = new Promise((resolve) =>
    node.addEventListener("close", () => resolve(chat.client.state !== "closed")),
  );
  dispatchEvent(new CustomEvent("tim-call", { detail: closed }));

  /** @param {Call} latest */
  function draw(latest) {
    call = latest;
    const { peer, phase, connectedAt, sending, receiving } = call;
    const [subject, isEnded] = [chat.people.subject(peer), phase === "ended"];
    node.dataset.phase = phase;
    drawAvatar(avatar, subject);
    setText(name, subject.name);
    const seconds = Math.max(0, Math.floor((Date.now() - (connectedAt ?? 0)) / 1000));
    setText(duration, connectedAt && !isEnded ? formatDuration(seconds) : "");
    setText(state, statusOf(call));
    const warning = call.microphoneLost ? t`You cannot be heard, because the microphone is gone. Connect one.` : "";
    setText(error, isEnded ? explain(call.error) : warning);
    if (phase !== "calling") silence = void silence?.();
    controls.draw(call);
    controls.node.hidden = isEnded;
    dismiss.hidden = !isEnded;
    remote.hidden = !(connectedAt && receiving.video) || isEnded;
    // A picture of this screen would repeat itself without end.
    local.hidden = !sending.video || Boolean(sending.screen);
    enlarge.hidden = remote.hidden || !document.fullscreenEnabled;
    if (remote.hidden && document.fullscreenElement === remote) document.exitFullscreen().catch(() => {});
    stage.hidden = remote.hidden && local.hidden;
    play(sound, connectedAt ? call.remoteAudio : undefined);
    play(remote, remote.hidden ? undefined : call.remoteVideo);
    play(local, local.hidden ? undefined : call.localStream);
  }
  function close() {
    clearInterval(timer);
    silence = void silence?.();
    navigator.mediaDevices?.removeEventListener("devicechange", findSpeaker);
    controls.close();
    node.dispatchEvent(new Event("close"));
    node.remove();
  }
  return { draw, close };
}
