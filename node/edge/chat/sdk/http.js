// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { rejection, TimError } from "./errors.js";
import { Command, decode, encode } from "./wire.js";
const TIMEOUT_MS = 30_000;
export const httpUrl = (url, path) => new URL(path, url.replace(/^ws/i, "http")).href;
async function request(url, path, init) {
const target = httpUrl(url, path);
const response = await fetch(target, { signal: AbortSignal.timeout(TIMEOUT_MS), redirect: "error", ...init });
if (!response.ok)
throw new Error(`HTTP ${response.status}`);
return response;
}
async function post(url, command, { name, password, domain }) {
let ack;
try {
const response = await request(url, "tim2", {
method: "POST",
body: encode(command, { name, pwd: password, domain }),
});
ack = decode(new Uint8Array(await response.arrayBuffer())).payload;
}
catch (cause) {
throw new TimError("disconnected", `no valid response from the server at ${url}: ${cause}`, { cause });
}
if (!ack.ok)
throw rejection(ack);
return ack.n ?? "";
}
export const register = (url, account) => post(url, Command.Register, account);
export const requestToken = (url, account) => post(url, Command.Token, account);
export async function route(url, account) {
const { dataCenters } = await (await request(url, `route?account=${encodeURIComponent(account)}`, {})).json();
return dataCenters.map((dataCenter) => dataCenter.url);
}
