// Records a voice message.

import "../shared/styles.js";
import { showForm } from "../shared/form_dialog.js";
import { element, find, setText } from "../shared/dom.js";
import { prepareUploads } from "./lazy_uploads.ts";
import { t } from "../shared/i18n.js";
import { duration } from "../shared/format.js";

/** @import { Media } from "@timcluster/client/app" */

const SECONDS_MAX = 300;
/** The longest recording then has 1.2 MB. */
const BITS_PER_SECOND = 32_000;
const TICK_MS = 250;
const TYPES = ["audio/webm;codecs=opus", "audio/ogg;codecs=opus", "audio/mp4"];

/** @param {unknown} cause */
function explain(cause) {
  const isDenied = cause instanceof DOMException && cause.name === "NotAllowedError";
  const text = isDenied
    ? t`This page may not use the microphone. Allow it in the browser's site settings.`
    : t`No microphone is available. Connect one, or close the program that uses it.`;
  return new Error(text, { cause });
}

/**
 * Records until the user sends or cancels. At the limit, it releases the microphone and waits for that choice.
 * @param {HTMLElement} anchor Nothing is recorded if it has disappeared while the browser asked for permission.
 * @param {(file: File, media: Media) => void} send
 */
export async function recordVoice(anchor, send) {
  prepareUploads();
  const mimeType = TYPES.find((type) => globalThis.MediaRecorder?.isTypeSupported(type));
  if (!mimeType) throw new Error(t`This browser cannot record audio.`);
  const stream = await navigator.mediaDevices.getUserMedia({ audio: true }).catch((cause) => {
    throw explain(cause);
  });
  const release = () => {
    for (const track of stream.getTracks()) track.stop();
  };
  try {
    const options = { mimeType, audioBitsPerSecond: BITS_PER_SECOND };
    if (anchor.checkVisibility()) await record(new MediaRecorder(stream, options), release, send);
  } finally {
    release();
  }
}

/** @type {(recorder: MediaRecorder, release: () => void, send: (file: File, media: Media) => void) => Promise<void>} */
async function record(recorder, release, send) {
  const [type = ""] = recorder.mimeType.split(";");
  const timer = element("p", { className: "recording live", role: "timer" });
  const state = element("p", { className: "hint", role: "status" }, t`Recording…`);
  /** @type {Blob[]} */
  const chunks = [];
  recorder.addEventListener("dataavailable", ({ data }) => chunks.push(data));
  recorder.start();
  const startedAt = performance.now();

  function tick() {
    const seconds = Math.min((performance.now() - startedAt) / 1000, SECONDS_MAX);
    setText(timer, `${duration(seconds)} / ${duration(SECONDS_MAX)}`);
    // A logout removes the dialog without closing it.
    if (seconds === SECONDS_MAX || !timer.isConnected) recorder.stop();
  }
  const ticks = setInterval(tick, TICK_MS);
  /** It also stops if the microphone is unplugged. @type {Promise<number>} */
  const stopped = new Promise((resolve) => {
    recorder.addEventListener("stop", () => {
      clearInterval(ticks);
      release();
      timer.classList.remove("live");
      setText(state, t`The recording has stopped. Send it or cancel.`);
      resolve(Math.min(performance.now() - startedAt, SECONDS_MAX * 1000));
    });
  });

  const form = { title: t`Voice message`, label: t`Send`, content: [timer, state], fields: [] };
  async function submit() {
    recorder.stop();
    const millis = await stopped;
    const file = new File(chunks, `${t`Voice message`}.${type.replace("audio/", "").replace("mp4", "m4a")}`, { type });
    if (file.size === 0) throw new Error(t`Nothing was recorded. Cancel and try again.`);
    if (timer.isConnected) send(file, { voiceMillis: Math.max(1, millis) });
  }
  /** @type {Promise<boolean> | undefined} */
  let callEnd;
  /** A call needs the microphone and the screen. The dialog returns after it. @param {Event} event */
  function giveWay(event) {
    callEnd = /** @type {CustomEvent} */ (event).detail;
    recorder.stop();
    if (timer.isConnected) timer.closest("dialog")?.close();
  }
  addEventListener("tim-call", giveWay);
  let closed = showForm(form, submit);
  tick();
  find(timer.parentElement ?? timer, ".primary", HTMLElement).focus();
  while (!(await closed) && (await callEnd)) {
    callEnd = undefined;
    setText(state, t`A call has stopped the recording. Send it to the chat in which you began it, or cancel.`);
    closed = showForm(form, submit);
  }
  removeEventListener("tim-call", giveWay);
  recorder.stop();
}
