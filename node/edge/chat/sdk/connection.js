// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Code, rejection, TimError } from "./errors.js";
import { Failover } from "./failover.js";
import { route } from "./http.js";
import { Command, decode, encode } from "./wire.js";
const LOGIN_TIMEOUT_MS = 15_000;
const PING_INTERVAL_MS = 15_000;
const UNANSWERED_PINGS_MAX = 2;
const OPEN = 1;
const CLOSE_TOO_BIG = 1009;
const CLOSE_DRAINING = 1012;
const CLOSE_RECONNECTING = 4000;
export class Connection {
state;
account = "";
server;
rewindEpoch = 0;
generation = 0;
#options;
#listener;
#failover;
#WebSocket;
#socket;
#timer;
#token;
#tokenIsNew = false;
#isInBackoff = false;
#unansweredPings = 0;
#largestFrame = 0;
constructor(options, listener) {
this.#options = options;
this.#listener = listener;
this.#failover = new Failover([options.url].flat());
this.#WebSocket = options.WebSocket ?? globalThis.WebSocket;
if (!this.#WebSocket)
throw new TypeError('this runtime has no WebSocket; pass the "ws" package as options.WebSocket');
if (options.localStore && !(options.extensions && options.device?.id)) {
throw new TypeError("the option localStore needs extensions and device.id");
}
if ("credential" in options.credentials && !options.device?.id) {
throw new TypeError("a device credential needs device.id, the ID of the device that created it");
}
}
get url() {
return this.#failover.url;
}
updatePassword(password) {
const { credentials } = this.#options;
if (credentials.password === undefined)
return;
this.#options = { ...this.#options, credentials: { ...credentials, password } };
}
updateCredential(credential) {
if ("credential" in this.#options.credentials)
this.#options = { ...this.#options, credentials: { credential } };
}
skipBackoff() {
if (this.#isInBackoff && this.state === "reconnecting")
void this.#open();
}
start() {
void this.#open();
this.#enter("connecting");
}
send(frame) {
this.#largestFrame = Math.max(this.#largestFrame, frame.length);
if ((this.#socket?.readyState ?? OPEN) === OPEN)
this.#socket?.send(frame);
}
reconnect(error, draining = false) {
if (this.state === "closed")
return;
this.#abandon(false);
this.#isInBackoff = true;
this.#after(this.#failover.failed(draining, Math.random()), () => this.#open());
this.#enter("reconnecting", error);
}
close(error) {
if (this.state === "closed")
return;
this.#abandon(true);
this.#enter("closed", error);
}
async #open() {
const [generation, { url }] = [this.generation, this.#failover];
const isCurrent = () => generation === this.generation;
this.#isInBackoff = false;
this.#after(LOGIN_TIMEOUT_MS, () => this.reconnect(new TimError("timeout", `login at ${url} timed out`)));
try {
const login = encode(Command.Login, await this.#login());
if (!isCurrent())
return;
const socket = new this.#WebSocket(url);
this.#socket = socket;
socket.binaryType = "arraybuffer";
socket.addEventListener("open", () => isCurrent() && this.send(login));
socket.addEventListener("message", ({ data }) => isCurrent() && this.#receive(data));
socket.addEventListener("close", ({ code, reason }) => isCurrent() && this.#closed(code, reason));
socket.addEventListener("error", () => setTimeout(() => isCurrent() && this.#closed(1006, "")));
}
catch (cause) {
if (isCurrent())
this.reconnect(new TimError("disconnected", `cannot log in at ${url}: ${cause}`, { cause }));
}
}
async #login() {
const { credentials, device: { id, resource, termtyp } = {}, extensions, localStore } = this.#options;
const { name, password: pwd, domain } = credentials;
const keys = {
"tim.extensions": extensions ? "1" : undefined,
"tim.device": id,
"tim.store": localStore ? "1" : undefined,
};
if ("credential" in credentials) {
return { resource, termtyp, extend: { ...keys, "tim.credential": credentials.credential } };
}
const login = { name, pwd, domain, resource, termtyp, extend: extensions || id !== undefined ? keys : undefined };
if (!("token" in credentials))
return login;
if (typeof credentials.token !== "function")
return { ...login, token: credentials.token };
this.#tokenIsNew = this.#token === undefined;
this.#token ??= await credentials.token();
return { ...login, token: this.#token };
}
#receive(data) {
this.#unansweredPings = 0;
let frame;
try {
frame = decode(new Uint8Array(data));
}
catch (cause) {
this.reconnect(new TimError("disconnected", "the server sent a malformed frame", { cause }));
return;
}
const { payload } = frame;
const acked = frame.command === Command.Ack ? payload.timType : undefined;
if (acked === Command.Logout) {
this.close(new TimError("loggedOut", "another login, a password change or an administrator ended the session"));
}
else if (this.state !== "online") {
if (acked !== undefined)
this.#loginResult(payload);
}
else if (acked === 0 && !payload.ok) {
this.#listener.oversized(this.#largestFrame, rejection(payload));
}
else {
this.#listener.frame(frame);
}
}
#loginResult(ack) {
if (ack.ok) {
this.account = ack.n ?? "";
this.server = ack.t?.toString();
this.rewindEpoch = Number(ack.t2 ?? 0);
this.#keepAlive();
this.#findDataCenters();
this.#enter("online");
return;
}
const error = rejection(ack);
const canRenew = error.code === Code.Token && this.#token !== undefined && !this.#tokenIsNew;
if (canRenew)
this.#token = undefined;
if (canRenew || error.temporary || (error.code === Code.Limit && this.account))
this.reconnect(error);
else
this.close(error);
}
#findDataCenters() {
const { credentials } = this.#options;
const token = "token" in credentials && credentials.password === undefined ? credentials.token : undefined;
if (typeof token === "string" && !token.includes("."))
return;
route(this.#failover.url, this.account, this.#options).then((urls) => this.#failover.learn(urls), () => { });
}
#keepAlive() {
this.#after(PING_INTERVAL_MS, () => {
if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX) {
this.reconnect(new TimError("timeout", "the server stopped responding to pings"));
return;
}
this.#failover.reset();
this.send(encode(Command.Ping));
this.#keepAlive();
});
}
#closed(closeCode, reason) {
const [, code, info] = /^(\d{4}) (.*)/s.exec(reason) ?? [];
const text = info ?? `the connection to ${this.#failover.url} closed with code ${closeCode} ${reason}`.trim();
if (closeCode === CLOSE_TOO_BIG) {
this.#listener.oversized(this.#largestFrame, new TimError("rejected", text, { code: Code.Invalid }));
}
const error = new TimError("disconnected", text, { code: code ? Number(code) : undefined });
this.reconnect(error, closeCode === CLOSE_DRAINING);
}
#abandon(logOut) {
const socket = this.#socket;
this.generation++;
this.#socket = undefined;
this.#largestFrame = 0;
clearTimeout(this.#timer);
if (logOut)
socket?.close();
else if (socket?.terminate)
socket.terminate();
else
socket?.close(CLOSE_RECONNECTING);
}
#after(milliseconds, action) {
clearTimeout(this.#timer);
this.#timer = setTimeout(action, milliseconds);
}
#enter(state, error) {
this.state = state;
this.#listener.state({ state, error });
}
}
