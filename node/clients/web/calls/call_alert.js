// Draws the user's attention to an incoming call.

import { t } from "../shared/i18n.js";

const TONE_HZ = 440;
const PERIOD_SECONDS = 3;
const RINGS_MAX = 20;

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
  // A browser plays no sound before the user has touched the page.
  const audio = navigator.userActivation?.hasBeenActive ? new AudioContext() : undefined;
  if (audio) {
    const [tone, volume] = [new OscillatorNode(audio, { frequency: TONE_HZ }), new GainNode(audio, { gain: 0 })];
    for (let ring = 0; ring < RINGS_MAX; ring++) {
      volume.gain.setTargetAtTime(0.15, ring * PERIOD_SECONDS, 0.02);
      volume.gain.setTargetAtTime(0, ring * PERIOD_SECONDS + 1, 0.02);
    }
    tone.connect(volume).connect(audio.destination);
    tone.start();
  }
  return () => {
    notification?.close();
    audio?.close();
  };
}
