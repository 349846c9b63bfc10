// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { toAccount } from "./address.js";
import { toTarget } from "./extension.js";
import { loadModule } from "./wasm.js";
export class Encryption {
#keys;
#host;
#enabled;
constructor(keys, host, enabled) {
this.#keys = keys;
this.#host = host;
this.#enabled = enabled;
}
async status() {
if (await this.#keys.exist())
return this.#keys.run("sync");
const { records = [] } = await this.#host.request("records", { accounts: [this.#host.account()] });
return records.length > 0 ? "needsRecoveryKey" : "notSetUp";
}
async generateRecoveryKey() {
return (await loadModule()).generateRecoveryKey();
}
create(recoveryKey, deviceName) {
return this.#change(this.#keys.run("create", { recoveryKey, name: deviceName }));
}
reset(recoveryKey, deviceName) {
return this.#change(this.#keys.run("reset", { recoveryKey, name: deviceName }));
}
addDevice(recoveryKey, deviceName) {
return this.#change(this.#keys.run("addDevice", { recoveryKey, name: deviceName }));
}
setUpAddress(recoveryKey, deviceName) {
return this.#change(this.#keys.run("setUpAddress", { recoveryKey, name: deviceName }));
}
devices() {
return this.#keys.run("devices");
}
removeDevice(recoveryKey, id) {
return this.#change(this.#keys.run("removeDevice", { recoveryKey, id }));
}
deleteLocalKeys() {
return this.#change(this.#keys.delete());
}
async fingerprint() {
return (await this.#keys.exist()) ? ((await this.#keys.run("fingerprint")) ?? undefined) : undefined;
}
async identity(account) {
return (await this.#keys.run("contact", { account: toAccount(account) })) ?? undefined;
}
verify(account, fingerprint) {
return this.#keys.run("verify", { account: toAccount(account), fingerprint });
}
accept(account, fingerprint) {
return this.#keys.run("accept", { account: toAccount(account), fingerprint });
}
async names() {
return new Map(Object.entries((await this.#keys.exist()) ? await this.#keys.run("names") : {}));
}
setName(account, name) {
return this.#keys.run("setName", { account: toAccount(account), name });
}
async enable(conversation) {
await this.#keys.run("enable", { chat: toTarget(conversation) });
this.#enabled(conversation);
}
members(room) {
return this.#keys.run("members", { room });
}
admit(room, accounts) {
return this.#keys.run("admit", { room, accounts: accounts.map(toAccount) });
}
async #change(change) {
await change;
this.#keys.privateHost?.keysChanged();
}
}
