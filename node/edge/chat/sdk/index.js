// Generated from node/sdk by: npm run sdk --prefix node/edge/chat. Do not edit.
export { displayAddress, isMeantAsAddress, parseAddress, readAddress } from "./address.js";
export { Client } from "./client.js";
export { indexedDbStore } from "./device_store.js";
export { Code, TimError } from "./errors.js";
export { register, requestToken } from "./http.js";
export { conversationId, mentionsAccount, newMessageId, } from "./model.js";
export { isNetworkId, } from "./network.js";
