// `@timcluster/client/calls`: one-to-one voice and video calls. Joins the state machine, the client and WebRTC.

import { toAccount } from "./address.ts";
import { CallCapture, type CallDevices } from "./call_capture.ts";
import { type CallKeys, decrypt, deriveKey, encrypt, generateKeys } from "./call_cipher.ts";
import { CallMedia, callFailure, type MediaHost, type MediaSignal, type Sending } from "./call_media.ts";
import { CallRecovery, type CallStore } from "./call_recovery.ts";
import { MEDIA_SIGNALS_MAX, type Signal, toContent, toSignal } from "./call_signals.ts";
import { type CallData, CallState, type EndReason, type Input, type Phase, RING_MS } from "./call_state.ts";
import type { Client } from "./client.ts";
import { TimError } from "./errors.ts";
import { type Edit, type Message, newMessageId } from "./model.ts";
import { clock } from "./platform.ts";

export { type CallRecord, callRecord, formatDuration, type Outcome } from "./call_signals.ts";
export type { CallDevices, CallStore, EndReason, Phase, Sending };

/** The precision of the duration that a caller records after it has vanished. */
const SAVE_MS = 1000;

export interface CallOptions {
  /** Sends all media through the TURN server, so that the other account does not learn this device's IP address. */
  relayOnly?: boolean;
  /** The first choice of devices. `setDevice` changes it. */
  devices?: CallDevices;
  /** After a restart, an unanswered call then rings again, and an outgoing one gets its record. */
  store?: CallStore;
}

/** A snapshot. Each change makes a new one. */
export interface Call {
  id: string;
  /** The other account. */
  peer: string;
  /** Whether it began as a video call. Either side can turn its camera on or off. */
  video: boolean;
  outgoing: boolean;
  phase: Phase;
  /** When media first flowed, in Unix milliseconds. */
  connectedAt?: number;
  endReason?: EndReason;
  /** The cause of `failed`. A `TimError` about the media path has a `reason`: docs/clients/calls.md. */
  error?: unknown;
  localStream?: MediaStream;
  /** They are separate, because a `<video>` element plays no sound until it gets a picture. */
  remoteAudio?: MediaStream;
  remoteVideo?: MediaStream;
  sending: Sending;
  receiving: Sending;
  /** Set while the microphone has gone and no other could be opened. Unmuting or connecting one tries again. */
  microphoneLost?: boolean;
}

export interface CallEvents {
  /** The new value of `current`. */
  change: Call;
  /** This device's invitation, for an application that shows the conversation. The client has no event for it. */
  sent: Message;
  /** Likewise, an edit that records the call's outcome. */
  edited: Edit;
}

/** What a call holds beside its state. */
interface Resources {
  keys?: CallKeys;
  capture?: CallCapture;
  media?: CallMedia;
  cipher?: Promise<CryptoKey>;
  /** The invitation, which the record replaces. */
  mid?: number;
  /** The `media` signals that wait for the next message, and the number of the latest one. */
  unsent: MediaSignal[];
  sent: number;
  receiving?: Sending;
  connectedAt?: number;
  error?: unknown;
}

/** The calls of one client, which needs `extensions`. Create it before `connect`, so that it sees waiting invitations. */
export class Calls {
  #client: Client;
  #options: CallOptions;
  #devices: CallDevices;
  #recovery: CallRecovery;
  #state = new CallState();
  #resources = new WeakMap<CallData, Resources>();
  #current?: Call;
  #handlers = new Set<{ name: keyof CallEvents; handler: (event: never) => unknown }>();
  #unsubscribe: (() => void)[];
  /** Signals are sent in order. */
  #lane = Promise.resolve();
  #timer?: ReturnType<typeof setTimeout>;
  #isClosed = false;

  constructor(client: Client, options: CallOptions = {}) {
    this.#client = client;
    this.#options = options;
    this.#devices = { ...options.devices };
    this.#recovery = new CallRecovery(options.store);
    const host = {
      receive: (message: Message) => this.receive(message),
      edited: (edit: Edit) => this.#emit("edited", edit),
    };
    const resume = () => void (client.state === "online" && this.#recovery.resume(client, host));
    resume();
    this.#unsubscribe = [
      client.on("state", resume),
      client.on("message", (message) => this.receive(message)),
      client.on("edited", (edit) => this.receive(edit)),
      client.on("changed", () => void this.#endIfBlocked()),
      client.on("synced", () => void this.#endIfBlocked()),
      client.on("state", ({ state }) => state === "closed" && this.close()),
      // The invitation's `mid` may now name another message.
      client.on("rewind", () => this.#state.call && Object.assign(this.#of(this.#state.call), { mid: undefined })),
    ];
  }

  /** The current call, or the latest one with the phase `ended`. */
  get current(): Call | undefined {
    return this.#current;
  }

  /** For statistics. Undefined until the call is answered. */
  get connection(): RTCPeerConnection | undefined {
    return this.#state.call && this.#of(this.#state.call).media?.connection;
  }

  /** Adds a handler and returns a function that removes it. */
  on<Name extends keyof CallEvents>(name: Name, handler: (event: CallEvents[Name]) => unknown): () => void {
    const entry = { name, handler };
    this.#handlers.add(entry);
    return () => void this.#handlers.delete(entry);
  }

  /** Opens the microphone, and with `video` the camera, and then rings. It fails only if the call cannot begin. */
  async start(account: string, { video = false } = {}): Promise<void> {
    const peer = toAccount(account);
    if (peer === this.#client.account) throw new RangeError("an account cannot call itself");
    const prepared = await this.#prepare(video, () => !this.#state.active);
    if (!prepared)
      throw new TimError("rejected", "this device has a call, or is closed; hang up first", { reason: "inCall" });
    const id = newMessageId();
    this.#apply({ kind: "start", id, peer, video, key: prepared.keys.publicKey }, prepared);
  }

  /** Answers the ringing call. If the microphone or camera cannot be opened, it fails and the call keeps ringing. */
  async answer({ video = this.#state.call?.video ?? false } = {}): Promise<void> {
    const { call } = this.#state;
    const prepared = await this.#prepare(video, () => call?.phase === "ringing");
    if (prepared) this.#apply({ kind: "answer", key: prepared.keys.publicKey }, prepared);
  }

  /** Cancels, declines or ends the call. */
  hangUp(): void {
    this.#apply({ kind: "hangUp" });
  }

  setMuted(isMuted: boolean): void {
    this.#capture?.setMuted(isMuted);
  }

  /** Turning it off releases the camera. Turning it on ends the sharing of a screen. */
  async setCamera(isOn: boolean): Promise<void> {
    await this.#capture?.setCamera(isOn);
  }

  /** Lets the user pick a screen or window, which takes the camera's place until it ends. Call it from a click. */
  async setScreen(isOn: boolean): Promise<void> {
    if (isOn && !globalThis.navigator?.mediaDevices?.getDisplayMedia) {
      throw new TimError("unsupported", "this browser cannot share a screen; use one on a computer");
    }
    await this.#capture?.setScreen(isOn);
  }

  /** Chooses a device, or without an ID the default one, for this call and later ones. A failure keeps the earlier choice. */
  async setDevice(device: keyof CallDevices, deviceId?: string): Promise<void> {
    const earlier = this.#devices[device];
    this.#devices[device] = deviceId;
    await this.#capture?.reopen(device).catch((error) => {
      if (this.#devices[device] === deviceId) this.#devices[device] = earlier;
      throw error;
    });
  }

  /** Hangs up, unless the call only rings here, and stops listening. Closing the client does this too. */
  close(): void {
    const call = this.#state.active;
    // The account's other devices keep ringing, and this one rings again after a restart.
    const ringing = call?.phase === "ringing" ? call : undefined;
    if (ringing) ringing.deadline = -Infinity;
    this.#apply({ kind: ringing ? "tick" : "hangUp" });
    if (ringing) this.#save(ringing);
    this.#isClosed = true;
    clearTimeout(this.#timer);
    for (const off of this.#unsubscribe) off();
  }

  /** Takes a message that arrived before this object existed, for an application that loads this module on demand. */
  async receive(message: Message | Edit): Promise<void> {
    const { conversation, from, encrypted, timestamp } = message;
    const [signal, peer, me] = [toSignal(message), conversation.account, this.#client.account];
    if (!signal || peer === undefined || peer === me || conversation.room !== undefined || encrypted?.retired) return;
    // The server could otherwise answer in the peer's place.
    if (!encrypted && (await this.#client.isEncrypted(conversation))) return;
    // The invitation may have waited since before the block.
    if (signal.type === "invite" && (await this.#client.hasBlocked(peer))) return;
    let age = Date.now() - timestamp;
    // This device's clock may be wrong.
    if (signal.type === "invite" && from !== me && age > RING_MS / 4) {
      age = await this.#client.iceServers().then(
        ({ serverTime }) => serverTime - timestamp,
        () => age,
      );
    }
    this.#apply({ kind: "signal", peer, signal, own: from === me, age });
    const call = this.#state.active;
    if (signal.type === "invite" && call?.id === signal.id && call.peer === peer && call.phase === "ringing") {
      this.#of(call).mid = message.mid;
      this.#save(call);
    }
  }

  /** The server stops only a blocked account's signals, and not its media. */
  async #endIfBlocked(): Promise<void> {
    const call = this.#state.active;
    if (call && (await this.#client.hasBlocked(call.peer)) && call === this.#state.active) this.hangUp();
  }

  /** Returns nothing unless `isWanted` holds both before and after the user has granted access. */
  async #prepare(video: boolean, isWanted: () => boolean) {
    if (!globalThis.navigator?.mediaDevices || !globalThis.RTCPeerConnection || !globalThis.crypto?.subtle) {
      const text = "calls need WebRTC and Web Crypto, which browsers offer only over HTTPS and on localhost";
      throw new TimError("unsupported", text, { reason: "noWebRtc" });
    }
    if (this.#isClosed || !isWanted()) return undefined;
    const keys = await generateKeys();
    const capture = await CallCapture.open(this.#devices, video);
    capture.onChange = () => this.#tracksChanged();
    if (!this.#isClosed && isWanted()) return { keys, capture };
    capture.close();
    return undefined;
  }

  get #capture(): CallCapture | undefined {
    return this.#state.active && this.#of(this.#state.active).capture;
  }

  #of(call: CallData): Resources {
    const resources = this.#resources.get(call) ?? { unsent: [], sent: 0 };
    this.#resources.set(call, resources);
    return resources;
  }

  #apply(input: Input, prepared?: Partial<Resources>): void {
    if (this.#isClosed) return;
    const before = this.#state.active;
    const phase = before?.phase;
    const effects = this.#state.apply(input, clock());
    const { call } = this.#state;
    if (!call) return;
    const resources = Object.assign(this.#of(call), prepared);
    if (before?.endReason === "crossed" && before !== call) {
      const { keys, capture } = this.#of(before);
      Object.assign(resources, { keys, capture });
      this.#of(before).capture = undefined;
    }
    if (before?.phase === "ended") this.#release(before, input.kind === "signal");
    if (call.phase === "connecting") resources.media ??= this.#connect(call, resources);
    if (call.phase === "connected") resources.connectedAt ??= Date.now();
    for (const effect of effects) {
      if (effect.kind === "send") {
        const { peer, signal } = effect;
        const owner = [call, before].find((each) => each?.id === signal.id && each.peer === peer);
        if (owner?.phase === "ended" && signal.type === "record") this.#save(owner, signal);
        this.#enqueue(owner, () => this.#send(peer, signal, owner && this.#of(owner)));
      } else if (resources.cipher) {
        const text = resources.cipher.then((key) => decrypt(key, !call.outgoing, effect.number, effect.data));
        resources.media?.receive(text.then(JSON.parse));
      }
    }
    if (before && !before.outgoing && before.phase !== "ringing") this.#recovery.forget(before.id);
    const isSaved = this.#options.store && call.outgoing && call.phase !== "ended";
    if (isSaved) this.#saveProgress(call);
    clearTimeout(this.#timer);
    const wait = Math.min(call.deadline - clock(), isSaved ? SAVE_MS : Infinity);
    if (wait < Infinity) this.#timer = setTimeout(() => this.#apply({ kind: "tick" }), wait);
    if (before ? before !== call || phase !== call.phase : call.phase !== "ended") this.#publish(call);
  }

  #save(call: CallData, record?: Signal): void {
    const { mid } = this.#of(call);
    if (mid !== undefined) this.#recovery.save({ id: call.id, peer: call.peer, mid, record });
  }

  /** Saves the record that hanging up now would write. */
  #saveProgress(call: CallData): void {
    const copy = Object.assign(new CallState(), { call: { ...call } });
    for (const effect of copy.apply({ kind: "hangUp" }, clock())) {
      if (effect.kind === "send" && effect.signal.type === "record") this.#save(call, effect.signal);
    }
  }

  #connect(call: CallData, resources: Resources): CallMedia | undefined {
    const { keys, capture } = resources;
    const { id, peer, peerKey } = call;
    if (!keys || !capture || !peerKey) return undefined;
    const cipher = deriveKey(keys.privateKey, peerKey, id);
    resources.cipher = cipher;
    cipher.catch((error) => this.#fail(call, error));
    const flush = async () => {
      const [text, number] = [JSON.stringify(resources.unsent.splice(0)), ++resources.sent];
      if (call.phase === "ended" || number > MEDIA_SIGNALS_MAX) return;
      const data = await encrypt(await cipher, call.outgoing, number, text);
      await this.#send(peer, { type: "media", id, to: peerKey, number, data });
    };
    const host: MediaHost = {
      servers: () => this.#servers(),
      sending: () => capture.sending,
      // Candidates that are found while a message is in flight share the next one.
      send: (signal) => resources.unsent.push(signal) === 1 && this.#enqueue(call, flush),
      linkChanged: (isUp) => this.#apply({ kind: isUp ? "linkUp" : "linkDown" }),
      peerChanged: (receiving) => {
        resources.receiving = receiving;
        this.#publish(call);
      },
      peerLeft: () =>
        this.#apply({ kind: "signal", peer, signal: { type: "end", id, reason: "hungUp", key: peerKey } }),
      failed: (error) => this.#fail(call, error),
    };
    return new CallMedia(host, call.outgoing, capture.stream);
  }

  async #servers(): ReturnType<MediaHost["servers"]> {
    const servers = await this.#client.iceServers();
    return this.#options.relayOnly ? { ...servers, iceTransportPolicy: "relay" } : servers;
  }

  /** A call whose media flows does not depend on the server, so a lost signal ends only one that is not connected. */
  #enqueue(call: CallData | undefined, send: () => Promise<void>): void {
    this.#lane = this.#lane.then(send).catch((error) => {
      if (call && call.phase !== "connected") this.#fail(call, error);
    });
  }

  async #send(account: string, signal: Signal, resources?: Resources): Promise<void> {
    const [client, to, content] = [this.#client, { account }, toContent(signal)];
    if (signal.type === "invite") {
      const message = await client.send(to, content);
      if (resources) resources.mid = message.mid;
      this.#emit("sent", message);
    } else if (signal.type !== "record") {
      await client.sendApplicationMessage(to, content);
      const isResponse = signal.type === "accept" || (signal.type === "end" && signal.reason === "declined");
      if (isResponse && resources?.mid !== undefined) this.#markRead(account, resources.mid);
    } else if (resources?.mid !== undefined) {
      // The user may have deleted the message. The call goes on without a record.
      const edit = await client.edit(to, resources.mid, content).catch(() => undefined);
      if (edit && signal.outcome !== "answered") this.#recovery.forget(signal.id);
      if (edit) this.#emit("edited", edit);
    }
  }

  /** An answered or declined call is not unread. The position would also cover earlier news, so it waits for those. */
  #markRead(account: string, mid: number): void {
    const entry = this.#client.conversations.find(({ conversation }) => conversation.account === account);
    const isOnlyNews = entry?.unread === 1 && entry.preview?.mid === mid && !entry.mentions && !entry.markedUnread;
    if (isOnlyNews) this.#client.markRead({ account }, mid).catch(() => {});
  }

  #fail(call: CallData, error: unknown): void {
    if (call !== this.#state.active) return;
    this.#of(call).error = error;
    this.#apply({ kind: "fail" });
  }

  #release(call: CallData, isByPeer: boolean): void {
    const resources = this.#of(call);
    if (call.endReason === "failed") {
      resources.error ??= callFailure(resources.media?.diagnose() ?? (isByPeer ? "peerFailed" : "noResponse"));
    }
    resources.media?.close();
    resources.capture?.close();
    Object.assign(resources, { keys: undefined, cipher: undefined, capture: undefined, media: undefined });
  }

  #tracksChanged(): void {
    const call = this.#state.active;
    if (!call) return;
    this.#of(call).media?.tracksChanged();
    this.#publish(call);
  }

  #publish(call: CallData): void {
    const { id, peer, video, outgoing, phase, endReason } = call;
    const { capture, media, connectedAt, error, receiving = { audio: true, video } } = this.#of(call);
    const streams = {
      localStream: capture?.stream,
      remoteAudio: media?.remoteAudio,
      remoteVideo: media?.remoteVideo,
      sending: capture?.sending ?? { audio: false, video: false },
      receiving,
      ...(capture?.hasMicrophone === false && { microphoneLost: true }),
    };
    this.#current = { id, peer, video, outgoing, phase, connectedAt, endReason, error, ...streams };
    this.#emit("change", this.#current);
  }

  #emit<Name extends keyof CallEvents>(name: Name, event: CallEvents[Name]): void {
    for (const entry of [...this.#handlers]) {
      if (entry.name === name) (async () => entry.handler(event as never))().catch(console.error);
    }
  }
}
