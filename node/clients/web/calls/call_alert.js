// The ringing of a call, on both of its sides.

import { t } from "../shared/i18n.js";

const RING_SECONDS = 60;

/** Plays a tone for one second of each period. Returns a function that stops it. @type {(frequency: number, periodSeconds: number, gain: number) => () => void} */
function ring(frequency, periodSeconds, gain) {
  // A browser plays no sound before the user has touched the page.
  if (!navigator.userActivation?.hasBeenActive) return () => {};
  const audio = new AudioContext();
  const [tone, volume] = [new OscillatorNode(audio, { frequency }), new GainNode(audio, { gain: 0 })];
  for (let start = 0; start < RING_SECONDS; start += periodSeconds) {
    volume.gain.setTargetAtTime(gain, start, 0.02);
    volume.gain.setTargetAtTime(0, start + 1, 0.02);
  }
  tone.connect(volume).connect(audio.destination);
  tone.start();
  return () => void audio.close();
}

/** The quieter tone that the caller hears. */
export const ringBack = () => ring(425, 4, 0.06);

/** Rings, and notifies if the tab is hidden. Returns a function that stops both. */
export function alertUser() {
  /** @type {Notification | undefined} */
  let notification;
  // A connected page gets no push. Android allows only a service worker to notify.
  if (document.hidden && window.Notification?.permission === "granted") {
    try {
      notification = new Notification(t`Incoming call`, { requireInteraction: true });
      notification.onclick = () => window.focus();
    } catch {}
  }
  const silence = ring(440, 3, 0.15);
  return () => {
    notification?.close();
    silence();
  };
}
