// The choice of microphone, camera and speaker. It lasts for later calls.

import { showSheet } from "../shared/dialogs.js";
import { element, setText } from "../shared/dom.js";
import { t } from "../shared/i18n.js";
import { callDevices } from "../shared/storage.js";

/** @import { Calls } from "@timcluster/client/calls" */

const DEVICES = /** @type {const} */ ([
  ["microphone", "audioinput", t`Microphone`],
  ["camera", "videoinput", t`Camera`],
  ["speaker", "audiooutput", t`Speaker`],
]);

/** Plays on the chosen speaker, or on the default one while that is missing. @param {HTMLAudioElement} sound */
export const applySpeaker = (sound) =>
  sound
    .setSinkId?.(callDevices.get()?.speaker ?? "")
    .catch(() => sound.setSinkId(""))
    .catch(() => {});

/** @param {Calls} calls @param {HTMLAudioElement} sound @param {(error: unknown) => string} explain */
export function showDevices(calls, sound, explain) {
  const error = element("p", { className: "error", role: "alert" });
  const offered = DEVICES.filter(([device]) => device !== "speaker" || "setSinkId" in sound);
  const fields = offered.map(([device, kind, label]) => {
    const select = element("select", { onchange: () => choose(device, select.value) });
    return { device, kind, label, select };
  });

  /** @param {(typeof DEVICES)[number][0]} device @param {string} id */
  async function choose(device, id) {
    try {
      await (device === "speaker" ? sound.setSinkId(id) : calls.setDevice(device, id));
      callDevices.set({ ...callDevices.get(), [device]: id });
      setText(error, "");
    } catch (cause) {
      setText(error, explain(cause));
      await draw();
    }
  }

  async function draw() {
    // A device has no ID until the user has allowed its kind.
    const all = (await navigator.mediaDevices.enumerateDevices()).filter(
      ({ deviceId }) => !["", "default"].includes(deviceId),
    );
    for (const { device, kind, label, select } of fields) {
      const chosen = callDevices.get()?.[device];
      const options = all
        .filter((each) => each.kind === kind)
        .map(
          (each, index) =>
            new Option(each.label || `${label} ${index + 1}`, each.deviceId, false, each.deviceId === chosen),
        );
      select.replaceChildren(new Option(t`System default`, ""), ...options);
    }
  }

  const dialog = showSheet(
    t`Call devices`,
    ...fields.map(({ label, select }) => element("label", {}, label, select)),
    error,
  );
  navigator.mediaDevices.addEventListener("devicechange", draw);
  dialog.addEventListener("close", () => navigator.mediaDevices.removeEventListener("devicechange", draw));
  draw();
  return dialog;
}
