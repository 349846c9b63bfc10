export { Client, type ClientOptions } from "./client.ts";
export type { Credentials, Socket, State } from "./connection.ts";
export { Code, type ErrorKind, TimError } from "./errors.ts";
export { type Account, register, requestToken } from "./http.ts";
export type { Content, Conversation, Events, Message, Notice, Presence, Profile, Room } from "./model.ts";
