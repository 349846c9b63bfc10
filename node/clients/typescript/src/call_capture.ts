// The microphone, camera and screen of one call.

import type { Sending } from "./call_media.ts";

/** A `deviceId` of `navigator.mediaDevices.enumerateDevices()` for each. The default stands in for a missing device. */
export interface CallDevices {
  microphone?: string;
  camera?: string;
}

type Kind = "audio" | "video";

/** A faulty microphone may end as soon as it is opened. A change of the devices allows as many again. */
const RECOVERIES_MAX = 3;

/** For each kind, `true` is the default device. */
async function openDevices(wanted: Partial<Record<Kind, string | boolean>>): Promise<MediaStream> {
  const exact = (id: string | boolean = false) => (typeof id === "string" ? { deviceId: { exact: id } } : id);
  try {
    return await navigator.mediaDevices.getUserMedia({ audio: exact(wanted.audio), video: exact(wanted.video) });
  } catch (error) {
    const chosen = (["audio", "video"] as const).filter((kind) => typeof wanted[kind] === "string");
    if (!chosen[0] || !["OverconstrainedError", "NotFoundError"].includes((error as Error).name)) throw error;
    const present = await navigator.mediaDevices.enumerateDevices();
    const missing = chosen.find((kind) => !present.some(({ deviceId }) => deviceId === wanted[kind]));
    return openDevices({ ...wanted, [missing ?? chosen[0]]: true });
  }
}

export class CallCapture {
  /** It has at most one track of each kind. */
  readonly stream: MediaStream;
  onChange = () => {};
  #devices: CallDevices;
  /** Only the latest request for a kind takes effect. */
  #requests = { audio: 0, video: 0 };
  #recoveries = 0;
  #isMuted = false;
  #screen?: { track: MediaStreamTrack; replacesCamera: boolean };
  #isClosed = false;

  static async open(devices: CallDevices, video: boolean): Promise<CallCapture> {
    const stream = await openDevices({ audio: devices.microphone || true, video: video && (devices.camera || true) });
    return new CallCapture(devices, stream);
  }

  private constructor(devices: CallDevices, stream: MediaStream) {
    this.#devices = devices;
    this.stream = stream;
    for (const track of stream.getTracks()) this.#watch(track);
    // Not every WebRTC library has this event.
    navigator.mediaDevices.addEventListener?.("devicechange", this.#devicesChanged);
  }

  get sending(): Sending {
    const [audio, video] = [this.#track("audio"), this.#track("video")];
    const isScreen = video !== undefined && video === this.#screen?.track;
    return { audio: Boolean(audio?.enabled), video: Boolean(video?.enabled), ...(isScreen && { screen: true }) };
  }

  get hasMicrophone(): boolean {
    const track = this.#track("audio");
    return track !== undefined && track.readyState !== "ended";
  }

  setMuted(isMuted: boolean): void {
    this.#isMuted = isMuted;
    for (const track of this.stream.getAudioTracks()) track.enabled = !isMuted;
    if (!isMuted) this.#devicesChanged();
    this.onChange();
  }

  async setCamera(isOn: boolean): Promise<void> {
    if (isOn) await this.#take("video", openDevices({ video: this.#devices.camera || true }));
    else if (this.#screen && this.sending.screen) this.#screen.replacesCamera = false;
    else this.#put("video");
  }

  async setScreen(isOn: boolean): Promise<void> {
    const { screen, video } = this.sending;
    const replacesCamera = screen ? Boolean(this.#screen?.replacesCamera) : video;
    if (isOn) {
      await this.#take("video", navigator.mediaDevices.getDisplayMedia({ video: true }), (track) => {
        track.contentHint = "detail";
        this.#screen = { track, replacesCamera };
      });
    } else if (screen) {
      this.#put("video");
      if (replacesCamera) await this.setCamera(true);
    }
  }

  /** Switches to the chosen device, if one of its kind is in use. */
  async reopen(device: keyof CallDevices): Promise<void> {
    if (device === "microphone") return this.#take("audio", openDevices({ audio: this.#devices.microphone || true }));
    if (!this.sending.video || this.sending.screen) return;
    // A phone cannot open two cameras at once.
    this.#put("video");
    await this.setCamera(true);
  }

  close(): void {
    this.#isClosed = true;
    navigator.mediaDevices.removeEventListener?.("devicechange", this.#devicesChanged);
    for (const track of this.stream.getTracks()) track.stop();
  }

  #track(kind: string): MediaStreamTrack | undefined {
    return this.stream.getTracks().find((track) => track.kind === kind);
  }

  async #take(kind: Kind, opening: Promise<MediaStream>, prepare?: (track: MediaStreamTrack) => void): Promise<void> {
    const request = ++this.#requests[kind];
    const [track] = (await opening).getTracks();
    if (!track || this.#isClosed || request !== this.#requests[kind]) return track?.stop();
    track.enabled = kind === "video" || !this.#isMuted;
    prepare?.(track);
    this.#watch(track);
    this.#put(kind, track);
  }

  #put(kind: Kind, track?: MediaStreamTrack): void {
    this.#requests[kind]++;
    const previous = this.#track(kind);
    previous?.stop();
    if (previous) this.stream.removeTrack(previous);
    if (track) this.stream.addTrack(track);
    this.onChange();
  }

  /** If no device takes over, `sending` shows it. */
  #watch(track: MediaStreamTrack): void {
    track.addEventListener("ended", () => {
      if (this.#isClosed || track !== this.#track(track.kind)) return;
      if (track.kind === "audio") this.#recoverMicrophone();
      else if (this.sending.screen) this.setScreen(false).catch(() => {});
      else this.#put("video");
    });
  }

  #devicesChanged = (): void => {
    this.#recoveries = 0;
    if (!this.hasMicrophone) this.#recoverMicrophone();
  };

  #recoverMicrophone(): void {
    this.#put("audio");
    if (this.#recoveries++ < RECOVERIES_MAX) this.reopen("microphone").catch(() => {});
  }
}
