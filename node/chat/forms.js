// The forms that start a conversation or add a member.

import { showForm } from "./dialogs.js";
import { toast } from "./dom.js";
import { finder } from "./names.js";
import { select } from "./navigation.js";

/** @import { Chat } from "./chat.js" */

/** @typedef {ReturnType<typeof forms>} Forms */

/**
 * @param {Chat} chat
 * @param {string} loginName
 */
export function forms(chat, loginName) {
  const { client } = chat;
  const byName = finder(loginName, chat.me);
  const addressOf = byName ?? ((/** @type {string} */ address) => address);
  const accountField = { name: "account", label: byName ? "Name or address" : "Address" };
  const textField = { name: "text", label: "Message (optional)", optional: true };

  return {
    addFriend(address = "") {
      const fields = [{ ...accountField, value: address }, textField];
      showForm({ title: "Add a friend", label: "Send request", fields, context: "friend" }, async (value) => {
        const account = addressOf(value("account"));
        await chat.apply(client.addFriend(account, value("text")));
        select({ account });
      });
    },
    createRoom() {
      const fields = [
        { name: "topic", label: "Room name" },
        { name: "open", label: "Anyone with the link can join", checkbox: true },
      ];
      showForm({ title: "Create a room", label: "Create", fields }, async (value) => {
        select({ room: await chat.apply(client.createRoom(value("topic"), { open: value("open") !== "" })) });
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
