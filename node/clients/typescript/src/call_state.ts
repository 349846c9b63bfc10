// One device's part in calls. No I/O: the caller supplies the time, and sends the signals that it returns.
//
// The Rust app layer has the same state machine. Both must pass node/clients/vectors/calls.json.

import type { Outcome, Signal } from "./call_signals.ts";

export const RING_MS = 60_000;
/** The time from an answer, or from the loss of the media path, until media must flow. */
const CONNECT_MS = 30_000;
const SEEN_MAX = 64;

/** `calling` and `ringing` are the two sides of an unanswered call. `answering` waits for the caller to choose this device. */
export type Phase = "calling" | "ringing" | "answering" | "connecting" | "connected" | "reconnecting" | "ended";
export type EndReason = "hungUp" | "missed" | "declined" | "busy" | "failed" | "answeredElsewhere" | "crossed";

export interface CallData {
  id: string;
  peer: string;
  video: boolean;
  outgoing: boolean;
  phase: Phase;
  /** The public keys also name the two devices. */
  key?: string;
  peerKey?: string;
  /** When the phase times out. */
  deadline: number;
  connectedAt?: number;
  /** The number of the peer's latest `media` signal. */
  received: number;
  endReason?: EndReason;
}

export type Input =
  | { kind: "start"; id: string; peer: string; video: boolean; key: string }
  | { kind: "answer"; key: string }
  | { kind: "hangUp" | "fail" | "linkUp" | "linkDown" | "tick" }
  /** `own`: another device of this account has sent it. `age`: the milliseconds since the server stored it. */
  | { kind: "signal"; peer: string; signal: Signal; own?: boolean; age?: number };

export type Effect = { kind: "send"; peer: string; signal: Signal } | { kind: "open"; number: number; data: string };

export class CallState {
  /** The current call, or the latest one. */
  call?: CallData;
  /** Invitations can be delivered twice. */
  #seen: string[] = [];
  #effects: Effect[] = [];
  #now = 0;

  get active(): CallData | undefined {
    return this.call?.phase === "ended" ? undefined : this.call;
  }

  /** An input that does not fit the phase has no effect. */
  apply(input: Input, now: number): Effect[] {
    this.#now = now;
    const call = this.active;
    if (input.kind === "signal" && input.signal.type === "invite") {
      if (!input.own) this.#invited(input.peer, input.signal, Math.max(input.age ?? 0, 0));
    } else if (call) {
      this.#continue(call, input);
    } else if (input.kind === "start") {
      const { id, peer, video, key } = input;
      this.call = { id, peer, video, key, outgoing: true, phase: "calling", deadline: now + RING_MS, received: 0 };
      this.#send(peer, { type: "invite", id, video, key });
    }
    return this.#effects.splice(0);
  }

  #continue(call: CallData, input: Input): void {
    const { phase } = call;
    const isUnanswered = phase === "calling" || phase === "ringing";
    if (input.kind === "answer" && phase === "ringing") this.#answer(call, input.key);
    else if (input.kind === "hangUp") this.#leave(call, phase === "ringing" ? "declined" : "hungUp");
    else if (input.kind === "fail") this.#leave(call, "failed");
    else if (input.kind === "tick" && this.#now >= call.deadline) {
      if (isUnanswered) this.#end(call, "missed");
      else this.#leave(call, "failed");
    } else if (input.kind === "linkUp" && (phase === "connecting" || phase === "reconnecting")) {
      Object.assign(call, { phase: "connected", deadline: Infinity, connectedAt: call.connectedAt ?? this.#now });
    } else if (input.kind === "linkDown" && phase === "connected") this.#await(call, "reconnecting");
    else if (input.kind === "signal" && input.signal.id === call.id && input.peer === call.peer) {
      if (!input.own) this.#received(call, input.signal);
      else if (phase === "ringing" && input.signal.type === "accept") this.#end(call, "answeredElsewhere");
      else if (phase === "ringing" && input.signal.type === "end") this.#end(call, input.signal.reason);
    }
  }

  #invited(peer: string, { id, video, key: peerKey }: Signal & { type: "invite" }, age: number): void {
    if (age >= RING_MS || this.#seen.includes(id)) return;
    this.#seen = [...this.#seen.slice(1 - SEEN_MAX), id];
    const current = this.active;
    const isCrossed = current?.peer === peer && current.phase === "calling";
    // When both call at once, the lower ID goes on.
    if (isCrossed && current.id <= id) return;
    if (isCrossed) this.#end(current, "crossed");
    // The peer would not call again if its earlier call were alive.
    else if (current?.phase === "ringing" && current.peer === peer) this.#end(current, "missed");
    else if (current?.peer === peer && current.phase !== "connected") this.#leave(current, "failed");
    if (this.active) {
      this.#send(peer, { type: "end", id, reason: "busy" });
      return;
    }
    const deadline = this.#now + RING_MS - age;
    this.call = { id, peer, video, peerKey, outgoing: false, phase: "ringing", deadline, received: 0 };
    if (isCrossed && current.key) this.#answer(this.call, current.key);
  }

  #received(call: CallData, signal: Signal): void {
    const { phase } = call;
    if (signal.type === "accept" && phase === "calling") {
      call.peerKey = signal.key;
      this.#await(call, "connecting");
      this.#record(call, "answered");
    } else if (signal.type === "end" && (phase === "calling" || signal.key === call.peerKey)) {
      this.#end(call, signal.reason);
    } else if (signal.type === "record" && !call.outgoing) {
      const { outcome } = signal;
      const wasAnswered = outcome === "answered" || outcome === "completed";
      if (!wasAnswered) this.#end(call, outcome);
      else if (phase === "ringing") this.#end(call, "answeredElsewhere");
      else if (outcome === "completed") this.#end(call, "hungUp");
    } else if (signal.type === "media" && phase !== "calling") {
      if (signal.to === call.key && signal.number > call.received) {
        call.received = signal.number;
        if (phase === "answering") this.#await(call, "connecting");
        this.#effects.push({ kind: "open", number: signal.number, data: signal.data });
      } else if (signal.to !== call.key && (phase === "ringing" || phase === "answering")) {
        this.#end(call, "answeredElsewhere");
      }
    }
  }

  #answer(call: CallData, key: string): void {
    call.key = key;
    this.#await(call, "answering");
    this.#send(call.peer, { type: "accept", id: call.id, key });
  }

  #await(call: CallData, phase: Phase): void {
    Object.assign(call, { phase, deadline: this.#now + CONNECT_MS });
  }

  /** Ends the call from this side. An unanswered caller only writes the record, which clients without calls can show. */
  #leave(call: CallData, reason: "hungUp" | "declined" | "failed"): void {
    const { id, key, phase } = call;
    if (phase !== "calling") this.#send(call.peer, { type: "end", id, reason, ...(key && { key }) });
    this.#end(call, phase === "calling" && reason === "hungUp" ? "missed" : reason);
  }

  #end(call: CallData, endReason: EndReason): void {
    const mediaEnd = call.phase === "reconnecting" ? call.deadline - CONNECT_MS : this.#now;
    Object.assign(call, { phase: "ended", endReason, deadline: Infinity });
    if (!call.outgoing) return;
    if (call.connectedAt !== undefined)
      this.#record(call, "completed", Math.floor((mediaEnd - call.connectedAt) / 1000));
    else this.#record(call, endReason === "hungUp" || endReason === "answeredElsewhere" ? "failed" : endReason);
  }

  #record({ id, peer, video }: CallData, outcome: Outcome, seconds?: number): void {
    this.#send(peer, { type: "record", id, video, outcome, ...(seconds !== undefined && { seconds }) });
  }

  #send(peer: string, signal: Signal): void {
    this.#effects.push({ kind: "send", peer, signal });
  }
}
