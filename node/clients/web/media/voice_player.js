// Plays a voice message. A browser's recording has no duration in its header, so the native controls would show none.

import { button, drawnIcon, element, icon, setText, toast } from "../shared/dom.js";
import { attempt } from "../shared/errors.js";
import { t } from "../shared/i18n.js";
import { duration } from "../shared/format.js";

const PAUSE = "M9 5v14m6-14v14";

/** Only one plays at a time. @type {HTMLAudioElement | undefined} */
let playing;

/**
 * Nothing is downloaded before the user presses Play.
 * @param {number} seconds As the sender has declared it.
 * @param {(player: HTMLAudioElement) => Promise<void>} load Sets the player's source.
 */
export function voicePlayer(seconds, load) {
  const audio = element("audio");
  const toggle = button("", () => attempt(flip()), { className: "icon" });
  const position = element("input", { type: "range", max: String(seconds), step: "any", value: "0" });
  const time = element("span");
  /** @type {Promise<void> | undefined} */
  let loading;

  async function flip() {
    if (!audio.paused) return audio.pause();
    loading ??= load(audio).catch((error) => {
      loading = undefined;
      throw error;
    });
    await loading;
    if (!audio.isConnected) return;
    if (playing !== audio) playing?.pause();
    playing = audio;
    // The `error` event reports a failure.
    await audio.play().catch(() => {});
  }

  function drawTime() {
    const [now, total] = [audio.ended ? 0 : Math.min(audio.currentTime, seconds), duration(Math.ceil(seconds))];
    const text = now > 0 ? `${duration(now)} / ${total}` : total;
    Object.assign(position, { value: String(now), ariaValueText: text });
    setText(time, text);
  }

  function drawToggle() {
    const isPlaying = !audio.paused && !audio.error;
    toggle.replaceChildren(isPlaying ? drawnIcon(PAUSE) : icon("play"));
    toggle.ariaLabel = isPlaying ? t`Pause voice message` : t`Play voice message`;
  }

  position.ariaLabel = t`Position`;
  position.addEventListener("input", () => {
    audio.currentTime = position.valueAsNumber;
    drawTime();
  });
  for (const name of ["timeupdate", "ended"]) audio.addEventListener(name, drawTime);
  for (const name of ["play", "pause", "error"]) audio.addEventListener(name, drawToggle);
  audio.addEventListener("error", () => toast(t`This file could not be played. Try again, or download it.`));
  drawTime();
  drawToggle();
  return element("div", { className: "voice" }, toggle, position, time, audio);
}
