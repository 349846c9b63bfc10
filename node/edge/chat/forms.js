// The forms that start a conversation or add a member.

import { showForm } from "./dialogs.js";
import { toast } from "./dom.js";
import { prepareDevice } from "./encryption_forms.js";
import { finder } from "./names.js";
import { select } from "./navigation.js";
import { parseAddress } from "./sdk/index.js";

/** @import { Chat } from "./chat.js" */

/** @typedef {ReturnType<typeof forms>} Forms */

/**
 * @param {Chat} chat
 * @param {string} loginName
 * @param {boolean} hasNetwork
 */
export function forms(chat, loginName, hasNetwork) {
  const { client } = chat;
  const byName = chat.isAddress ? null : finder(loginName, chat.me);
  const addressOf = byName ?? ((/** @type {string} */ address) => address);
  const accountField = { name: "account", label: byName ? "Name or address" : "Address" };
  const textField = { name: "text", label: "Message (optional)", optional: true };

  return {
    /** @param {string} [address] @param {string} [fingerprint] From an invitation link. A device with keys verifies the account with it. */
    addFriend(address = "", fingerprint = "") {
      const fields = [{ ...accountField, value: address }, ...(chat.isAddress ? [] : [textField])];
      showForm({ title: "Add a friend", label: "Send request", fields, context: "friend" }, async (value) => {
        const remote = hasNetwork ? parseAddress(value("account")) : undefined;
        // The address's session takes over.
        if (remote && !chat.isAddress) return location.assign(`#add=${encodeURIComponent(value("account"))}`);
        const account = remote ?? addressOf(value("account"));
        if (fingerprint && account === address && (await chat.keys.refresh()) === "ready") {
          await client.encryption.verify(account, fingerprint);
        }
        await chat.apply(client.addFriend(remote ? value("account") : account, value("text")));
        select({ account });
      });
    },
    /** @param {string} account */
    async nameContact(account) {
      if (!(await prepareDevice(chat))) return;
      const fields = [{ name: "name", label: "Name, which only you see", optional: true }];
      await showForm({ title: "Set a private name", label: "Save", fields }, async (value) => {
        await client.encryption.setName(account, value("name"));
        await chat.people.loadPrivateNames();
      });
    },
    createRoom() {
      const fields = [
        { name: "topic", label: "Room name" },
        { name: "open", label: "Anyone with the link can join", checkbox: true },
        { name: "encrypted", label: "End-to-end encrypted", checkbox: true },
      ].slice(0, chat.isAddress ? 1 : 3);
      /** Kept if encrypting fails, so that a retry creates no second room. @type {string | undefined} */
      let room;
      showForm({ title: "Create a room", label: "Create", fields }, async (value) => {
        const [open, encrypted] = [value("open") !== "", value("encrypted") !== "" || chat.isAddress];
        if (open && encrypted) throw new Error("An encrypted room is private: only you can add members.");
        if (encrypted && !(await prepareDevice(chat))) throw new Error("An encrypted room needs keys on this device.");
        room ??= await chat.apply(client.createRoom(value("topic"), { open }));
        if (encrypted) await chat.encrypt({ room });
        select({ room });
      });
    },
    joinRoom(id = "") {
      const fields = [{ name: "room", label: "Room ID", value: id }, textField];
      showForm({ title: "Join a room", label: "Join", fields, context: "join" }, async (value) => {
        const room = value("room");
        await chat.apply(client.joinRoom(room, value("text")));
        if (chat.summary({ room }).key) select({ room });
        else toast("Request sent. The room appears once a manager accepts it.");
      });
    },
    /** @param {string} room @param {() => unknown} done */
    addMember(room, done) {
      showForm({ title: "Add a member", label: "Add", fields: [accountField], context: "member" }, async (value) => {
        await chat.apply(client.addMember(room, addressOf(value("account"))));
        done();
      });
    },
    /** @param {string} room @param {string} [topic] */
    renameRoom(room, topic) {
      const fields = [{ name: "topic", label: "Room name", value: topic }];
      showForm({ title: "Rename the room", label: "Rename", fields }, (value) =>
        chat.apply(client.updateRoom(room, { topic: value("topic") })),
      );
    },
  };
}
