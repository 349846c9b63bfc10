// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
import { Code, TimError } from "./errors.js";
import { required } from "./extension.js";
import { Messenger } from "./messenger.js";
import { toMillis } from "./wire.js";
const isFinal = (error) => error instanceof TimError && (error.kind === "unsupported" || (error.kind === "rejected" && !error.temporary));
export class Management extends Messenger {
#push;
constructor(options) {
super(options);
this.repairAfterRewinds(async () => {
try {
if (this.#push)
await this.request(...this.#push);
}
catch (error) {
if (!isFinal(error))
throw error;
this.notify(["error", error]);
}
});
}
async muteMember(room, account, seconds) {
await this.request("muteMember", { room, account, seconds });
}
async configureRoom(room, { closed, historyHidden, announcement }) {
await this.request("configureRoom", { room, closed, historyHidden, announcement });
}
async removeReaction(room, mid, account) {
await this.request("removeReaction", { room, mid, account });
}
async acceptInvitation(room) {
await this.request("acceptInvitation", { room });
}
async declineInvitation(room) {
await this.request("declineInvitation", { room });
}
async invitations(room, limit = Infinity) {
const all = [];
let token;
do {
const page = await this.request("invitations", { room, token, limit: Math.min(limit - all.length, 1000) });
for (const { peer = "", invitedBy, timestamp } of page.conversations ?? []) {
all.push({ account: peer, invitedBy, timestamp: toMillis(timestamp) });
}
token = page.conversations?.length ? page.token : undefined;
} while (token && all.length < limit);
return all;
}
async createLink(room, seconds) {
return this.#issue("createLink", { room, seconds });
}
async revokeLinks(room) {
await this.request("revokeLinks", { room });
}
async joinByLink(token) {
return required((await this.request("joinByLink", { token })).room, "room");
}
async findAccount(name, domain) {
try {
return (await this.request("findAccount", { name, domain })).account;
}
catch (error) {
if (error instanceof TimError && error.code === Code.NotFound)
return undefined;
throw error;
}
}
async createDeviceCredential() {
const { token: credential, expiresAt } = await this.#issue("deviceCredential");
this.updateCredential(credential);
return { credential, expiresAt };
}
async devices() {
const { devices = [] } = await this.request("devices");
return devices.map((device) => ({ ...device, lastLogin: toMillis(device.lastLogin) }));
}
async removeDevice(device) {
await this.request("removeDevice", { device });
}
async limits() {
return required((await this.request("info")).limits, "limits");
}
async pushInfo() {
return (await this.request("info")).push ?? { providers: [] };
}
async registerPush(provider, address) {
await this.#changePush("registerPush", { provider, address });
}
async unregisterPush() {
await this.#changePush("unregisterPush");
}
async #changePush(...change) {
const previous = this.#push;
this.#push = change;
try {
await this.request(...change);
}
catch (error) {
if (this.#push === change && isFinal(error))
this.#push = previous;
throw error;
}
}
async #issue(op, fields) {
const { token, expiresAt } = await this.request(op, fields);
return { token: required(token, "token"), expiresAt: toMillis(required(expiresAt, "expiresAt")) };
}
}
