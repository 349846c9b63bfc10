// Notifications and sounds from the open page. It confirms its deliveries, so the server sends it no push.

import { keyOf } from "../conversations/summaries.js";
import { hashOf } from "../shared/navigation.js";
import { playsSound } from "../shared/storage.js";
import { activeRegistration, hasNotifications } from "./push.js";

/** @import { Chat } from "../chat.js" */
/** @import { Client, Conversation } from "@timcluster/client" */

const TONE_HZ = 880;
const TONE_SECONDS = 0.4;
const QUIET_MS = 2000;

let lastSound = -Infinity;

const isLooking = () => !document.hidden && document.hasFocus();

/** Plays once for a burst of messages. Returns false if the browser allows no sound, as before the first click. */
export function playSound() {
  if (!navigator.userActivation?.hasBeenActive) return false;
  if (performance.now() - lastSound < QUIET_MS) return true;
  lastSound = performance.now();
  const audio = new AudioContext();
  const [tone, volume] = [new OscillatorNode(audio, { frequency: TONE_HZ }), new GainNode(audio, { gain: 0.15 })];
  volume.gain.setTargetAtTime(0, 0.05, TONE_SECONDS / 6);
  tone.connect(volume).connect(audio.destination);
  tone.onended = () => audio.close();
  tone.start();
  tone.stop(TONE_SECONDS);
  return true;
}

/** @param {string} hash */
function openChat(hash) {
  window.focus();
  location.hash = hash;
}

/** @param {string} title @param {NotificationOptions} options Its `data` is the location that a click opens. */
async function show(title, options) {
  try {
    return Object.assign(new Notification(title, options), { onclick: () => openChat(options.data) });
  } catch {
    // Phones allow only a service worker to notify.
    const registration = await activeRegistration();
    navigator.serviceWorker.onmessage = ({ data }) => openChat(data);
    await registration.showNotification(title, options);
    return (await registration.getNotifications({ tag: options.tag }))[0];
  }
}

/**
 * Shows one notification per conversation, until the user returns, its message is deleted or the session ends.
 * @param {Chat} chat
 * @param {Client} owner The session whose setting applies. An address follows its local account.
 */
export function alertWhileAway(chat, owner) {
  /** By `keyOf`. @type {Map<string, {mid?: number, notification: Promise<Notification | undefined>}>} */
  const shown = new Map();
  /** @param {string} key */
  function close(key) {
    shown.get(key)?.notification.then((notification) => notification?.close());
    shown.delete(key);
  }
  const closeAll = () => [...shown.keys()].forEach(close);

  chat.alert = ({ conversation, mid, title, text }) => {
    if (isLooking()) return;
    const silent = !playsSound.get() || playSound();
    if (!hasNotifications(owner) || Notification.permission !== "granted") return;
    const icon = document.querySelector("h1 img")?.getAttribute("src") ?? undefined;
    const options = { body: text, icon, silent, tag: keyOf(conversation), renotify: true, data: hashOf(conversation) };
    // The title still counts the message.
    shown.set(options.tag, { mid, notification: show(title, options).catch(() => undefined) });
  };
  /** @param {{conversation: Conversation, mid: number}} event */
  const erased = ({ conversation, mid }) => shown.get(keyOf(conversation))?.mid === mid && close(keyOf(conversation));
  chat.client.on("revoked", erased);
  chat.client.on("burned", erased);
  addEventListener("focus", closeAll);
  chat.client.on("state", ({ state }) => {
    if (state !== "closed") return;
    removeEventListener("focus", closeAll);
    closeAll();
  });
}
