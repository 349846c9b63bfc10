// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { rejection, TimError } from "./errors.js";
import { cancellable, fromUtf8, requireFetch, resolveUrl } from "./platform.js";
import { Command, decode, encode } from "./wire.js";
const TIMEOUT_MS = 30_000;
export const httpUrl = (url, path) => resolveUrl(path, url.replace(/^ws/i, "http"));
function request(fetch, url, path, body) {
return cancellable(undefined, TIMEOUT_MS, async (signal) => {
const response = await fetch(httpUrl(url, path), {
method: body ? "POST" : "GET",
body,
signal,
redirect: "error",
});
if (response.status !== 200)
throw new Error(`HTTP ${response.status}`);
return new Uint8Array(await response.arrayBuffer());
});
}
async function post(url, frame, options) {
const fetch = requireFetch(options.fetch);
let ack;
try {
ack = decode(await request(fetch, url, "tim2", frame)).payload;
}
catch (cause) {
throw new TimError("disconnected", `no valid response from the server at ${url}: ${cause}`, { cause });
}
if (!ack.ok)
throw rejection(ack);
return ack.n ?? "";
}
export async function register(url, account, invitationCode, options = {}) {
const extend = invitationCode ? { "tim.invitationCode": invitationCode } : undefined;
return post(url, encode(Command.Register, { ...toLogin(account), extend }), options);
}
export async function requestToken(url, account, options = {}) {
return post(url, encode(Command.Token, toLogin(account)), options);
}
const toLogin = ({ name, password, domain }) => ({ name, pwd: password, domain });
export async function route(url, account, options = {}) {
const body = await request(requireFetch(options.fetch), url, `route?account=${encodeURIComponent(account)}`);
return JSON.parse(fromUtf8(body)).dataCenters.map((dataCenter) => dataCenter.url);
}
