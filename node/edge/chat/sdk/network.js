// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { TimError } from "./errors.js";
import { loadModule, toTimError } from "./wasm.js";
export const isNetworkId = (id) => /^tim1[a-z2-7]{52}([a-z2-7]{8})?$/.test(id);
export class Network {
#host;
#keys;
#store;
constructor(keys, host, store) {
this.#keys = keys;
this.#host = host;
this.#store = store;
}
async status() {
return toStatus((await this.#host.request("network")).network);
}
async find(address) {
const found = await this.#keys.run("findAddress", { account: address });
return found ? toStatus(found) : undefined;
}
async join(recoveryKey, mode = "add", invitation) {
const state = mode === "only" ? await this.#store.load(await addressOf(recoveryKey)) : undefined;
const fields = { recoveryKey, mode, invitation, account: this.#host.account(), source: state && [...state] };
return toStatus(await this.#keys.run("joinNetwork", fields));
}
async leave(recoveryKey) {
return toStatus(await this.#keys.run("leaveNetwork", { recoveryKey }));
}
async token() {
return (await this.#host.request("addressToken")).token ?? "";
}
}
async function addressOf(recoveryKey) {
const module = await loadModule();
try {
return module.addressOf(recoveryKey);
}
catch (thrown) {
throw toTimError(thrown);
}
}
function toStatus(network) {
if (!network)
throw new TimError("unsupported", "the server's response has no network");
const isShown = (key, value) => value !== null && key !== "key" && key !== "record";
const fields = JSON.stringify(network, (key, value) => (isShown(key, value) ? value : undefined));
return { hosts: [], ...JSON.parse(fields) };
}
