// The WebRTC side of one answered call. Only the caller makes offers, so two offers never collide.

import { TimError } from "./errors.ts";
import type { IceServers } from "./extension.ts";

/** A broken path often returns by itself, and otherwise needs new candidates. */
const RESTART_MS = 8000;

export type MediaSignal =
  | { type: "offer" | "answer"; sdp: string }
  | { type: "candidate"; candidate: string; sdpMid: string | null; sdpMLineIndex: number | null };

/** Whether a device sends sound and pictures. */
export interface Sending {
  audio: boolean;
  video: boolean;
  /** Set while the pictures show a screen instead of a camera. */
  screen?: boolean;
}

export interface MediaHost {
  servers(): Promise<Omit<IceServers, "serverTime">>;
  sending(): Sending;
  send(signal: MediaSignal): void;
  linkChanged(isUp: boolean): void;
  peerChanged(sending: Sending): void;
  peerLeft(): void;
  failed(error: unknown): void;
}

const FAILURES = {
  noResponse: "the other device did not respond; it may have lost its connection",
  peerFailed: "the other device could not set up the call; its user sees the cause",
  noRelay: "there is no direct path to the other device, and the server offers no TURN server; configure one",
  relayUnreachable: "the TURN server is unreachable or refused the credential; check calls.turn_urls and its secret",
  noPath: "no path to the other device works, even through the TURN server; check both networks and its relay ports",
  connectionLost: "the connection to the other device was lost",
};

type Failure = keyof typeof FAILURES;

export function callFailure(reason: Failure): TimError {
  return new TimError("disconnected", FAILURES[reason], { reason });
}

export class CallMedia {
  connection?: RTCPeerConnection;
  readonly remoteAudio = new MediaStream();
  readonly remoteVideo = new MediaStream();
  #host: MediaHost;
  #isCaller: boolean;
  #localStream: MediaStream;
  #channel?: RTCDataChannel;
  /** Negotiation runs one step at a time. */
  #steps = Promise.resolve();
  #restartTimer?: ReturnType<typeof setInterval>;
  #hasTurn = false;
  #hasCandidate = false;
  #hasRelay = false;
  #wasConnected = false;
  #isClosed = false;

  constructor(host: MediaHost, isCaller: boolean, localStream: MediaStream) {
    this.#host = host;
    this.#isCaller = isCaller;
    this.#localStream = localStream;
    if (isCaller) this.#run(() => this.#offer());
  }

  receive(signals: Promise<MediaSignal[]>): void {
    // The step reports it.
    signals.catch(() => {});
    this.#run(async () => {
      for (const signal of await signals) {
        // One unusable candidate does not spoil the others.
        if (signal.type === "candidate") await this.connection?.addIceCandidate(signal).catch(() => {});
        else if (signal.type === "offer" && !this.#isCaller) await this.#answer(signal);
        else if (signal.type === "answer" && this.connection?.signalingState === "have-local-offer") {
          await this.connection.setRemoteDescription(signal);
        }
      }
    });
  }

  /** Call it after a track of the local stream was added, removed or disabled. It needs no negotiation. */
  tracksChanged(): void {
    this.#run(() => this.#sendTracks());
  }

  /** Returns the most likely cause of a failure, unless this device is only waiting for the peer. */
  diagnose(): Failure | undefined {
    if (this.#wasConnected) return "connectionLost";
    const isStranded = this.connection?.localDescription && !this.#hasCandidate;
    return isStranded || this.connection?.remoteDescription ? this.#whyNoPath() : undefined;
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#restartTimer);
    this.connection?.close();
  }

  #whyNoPath(): Failure {
    return this.#hasRelay ? "noPath" : this.#hasTurn ? "relayUnreachable" : "noRelay";
  }

  #run(step: () => Promise<void>): void {
    this.#steps = this.#steps
      .then(() => (this.#isClosed ? undefined : step()))
      .catch((error) => (this.#isClosed ? undefined : this.#host.failed(error)));
  }

  /** Each negotiation gets a new TURN credential, because a call can outlast one. */
  async #configure(): Promise<RTCPeerConnection> {
    const { iceServers, iceTransportPolicy } = await this.#host.servers();
    if (this.#isClosed) throw new TimError("closed", "the call has ended");
    this.#hasTurn = iceServers.some(({ credential }) => credential);
    const configuration = { iceServers, iceTransportPolicy, bundlePolicy: "max-bundle" } as const;
    this.connection?.setConfiguration(configuration);
    this.connection ??= this.#connect(configuration);
    return this.connection;
  }

  #connect(configuration: RTCConfiguration): RTCPeerConnection {
    const connection = new RTCPeerConnection(configuration);
    connection.ontrack = ({ track }) => (track.kind === "audio" ? this.remoteAudio : this.remoteVideo).addTrack(track);
    connection.onicecandidate = ({ candidate: found }) => {
      // Gathering has ended. With only relays allowed, there may be nothing to try.
      if (!found && !this.#hasCandidate) this.#host.failed(callFailure(this.#whyNoPath()));
      if (!found?.candidate) return;
      this.#hasCandidate = true;
      const { candidate, sdpMid, sdpMLineIndex } = found;
      this.#hasRelay ||= candidate.includes(" typ relay");
      this.#host.send({ type: "candidate", candidate, sdpMid, sdpMLineIndex });
    };
    connection.onconnectionstatechange = () => this.#stateChanged(connection.connectionState);
    // Both kinds are negotiated in every call, so that a camera can be turned on later.
    if (this.#isCaller) for (const kind of ["audio", "video"]) connection.addTransceiver(kind);
    this.#channel = connection.createDataChannel("state", { negotiated: true, id: 0 });
    this.#channel.onopen = () => this.tracksChanged();
    this.#channel.onmessage = ({ data }) => {
      try {
        const { audio, video, screen } = JSON.parse(data);
        this.#host.peerChanged({ audio: audio === true, video: video === true, ...(screen === true && { screen }) });
      } catch {}
    };
    // This is how a hang-up arrives while the server is unreachable, or from a closed tab.
    this.#channel.onclose = () => {
      if (this.#wasConnected && !this.#isClosed && connection.connectionState !== "failed") this.#host.peerLeft();
    };
    return connection;
  }

  #stateChanged(state: RTCPeerConnectionState): void {
    if (this.#isClosed) return;
    if (state === "connected") {
      this.#wasConnected = true;
      clearInterval(this.#restartTimer);
      this.#restartTimer = undefined;
      this.#host.linkChanged(true);
    } else if (this.#wasConnected && (state === "disconnected" || state === "failed")) {
      if (this.#isCaller) this.#restartTimer ??= setInterval(() => this.#run(() => this.#restart()), RESTART_MS);
      this.#host.linkChanged(false);
    } else if (state === "failed") this.#host.failed(callFailure(this.#whyNoPath()));
  }

  /** An offer that is still unanswered stays valid: the server delivers it once the peer is back. */
  async #restart(): Promise<void> {
    if (this.connection?.signalingState !== "stable" || this.connection.connectionState === "connected") return;
    this.connection.restartIce();
    await this.#offer();
  }

  async #offer(): Promise<void> {
    await this.#describe(await this.#configure(), "offer");
  }

  async #answer(offer: RTCSessionDescriptionInit): Promise<void> {
    const connection = await this.#configure();
    await connection.setRemoteDescription(offer);
    for (const transceiver of connection.getTransceivers()) transceiver.direction = "sendrecv";
    await this.#describe(connection, "answer");
  }

  async #describe(connection: RTCPeerConnection, type: "offer" | "answer"): Promise<void> {
    await this.#sendTracks();
    await connection.setLocalDescription();
    this.#host.send({ type, sdp: connection.localDescription?.sdp ?? "" });
  }

  async #sendTracks(): Promise<void> {
    const find = (kind: string) => this.#localStream.getTracks().find((track) => track.kind === kind);
    for (const { sender, receiver } of this.connection?.getTransceivers() ?? []) {
      await sender.replaceTrack(find(receiver.track.kind) ?? null);
    }
    if (this.#channel?.readyState === "open") this.#channel.send(JSON.stringify(this.#host.sending()));
  }
}
