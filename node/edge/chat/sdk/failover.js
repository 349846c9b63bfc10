// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { normalizeUrl } from "./platform.js";
const ROUTED_MAX = 8;
export class Failover {
#given;
#urls;
#failures = 0;
constructor(urls) {
if (urls.length === 0 || !urls.every(isWebSocketUrl)) {
throw new TypeError(`url must be one or more ws:// or wss:// URLs, such as ws://127.0.0.1:5080/tim; got "${urls}"`);
}
this.#given = urls.map(normalizeUrl);
this.#urls = [...this.#given];
}
get url() {
return this.#urls[0];
}
learn(routed) {
const needsTls = [this.url, ...this.#given].some(isTls);
const usable = routed
.filter(isWebSocketUrl)
.map(normalizeUrl)
.filter((url) => isTls(url) || !needsTls);
this.#urls = [...new Set([this.url, ...this.#given, ...usable.slice(0, ROUTED_MAX)])];
}
failed(draining, random) {
const failures = this.#failures++;
if (failures > 0 || this.#given.includes(this.#urls[1] ?? ""))
this.#urls.push(this.#urls.shift());
return draining && failures === 0 ? 0 : Math.min(5000, 100 * 2 ** failures) * (1 - random / 2);
}
reset() {
this.#failures = 0;
}
}
const isTls = (url) => url.startsWith("wss:");
function isWebSocketUrl(url) {
try {
return typeof url === "string" && /^wss?:[^#]*$/.test(normalizeUrl(url));
}
catch {
return false;
}
}
