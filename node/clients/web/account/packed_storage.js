// Stores neighbouring entries together, so that opening a chat takes a few calls to WebCrypto instead of one per message.
//
// The names and the sizes of the packs are part of the stored format.

/** @import { AppStorage, StorageChange } from "@timcluster/client/app" */

const PREFIX = "pack/";
/** Writing one message rewrites this many. */
const NUMBERS_PER_PACK = 32;
const PACKS_PER_DIRECTORY = 32;
/** Each conversation's record has its own pack, because any number of them can exist, and each message rewrites one. */
const CHATS = "chat/";

/** Returns a key up to its last slash. @param {string} key */
const directoryOf = (key) => key.slice(0, key.lastIndexOf("/") + 1);

/** Groups the entries of a directory by range if they are numbered, and otherwise by hash. @param {string} key */
function packOf(key) {
  const directory = directoryOf(key);
  const name = key.slice(directory.length);
  const index = /^\d+$/.test(name)
    ? Math.floor(Number(name) / NUMBERS_PER_PACK)
    : [...name].reduce((sum, character) => sum + character.charCodeAt(0), 0) % PACKS_PER_DIRECTORY;
  // With the dot, no pack's name starts with another's.
  return `${PREFIX}${directory ? directory + index : name}.`;
}

/** Calls must not overlap. A read fails if a pack is damaged. @param {AppStorage} storage @returns {AppStorage} */
export function packedStorage(storage) {
  /** @param {string} prefix @returns {Promise<[string, string][]>} */
  const unpack = async (prefix) => (await storage.read(prefix)).flatMap(([, text]) => JSON.parse(text));

  /** @param {[string, StorageChange[]]} changed @returns {Promise<StorageChange>} */
  async function repack([pack, changes]) {
    const entries = [...new Map([...(await unpack(pack)), ...changes])].filter(([, value]) => value !== undefined);
    return [pack, entries.length > 0 ? JSON.stringify(entries) : undefined];
  }

  return {
    read: async (prefix) =>
      (await unpack(PREFIX + (directoryOf(prefix) || prefix))).filter(([key]) => key.startsWith(prefix)),
    async write(changes) {
      /** @type {Map<string, StorageChange[]>} */
      const packs = new Map();
      /** @type {StorageChange[]} */
      const single = [];
      for (let change of changes) {
        const [key, value] = change;
        if (key.startsWith(CHATS)) {
          // With the dash it is read first, so a record that 0.8.0 writes after a rollback replaces it.
          single.push([`${PREFIX}${CHATS}-${key}.`, value === undefined ? value : JSON.stringify([change])]);
          // It leaves the shared pack in which 0.8.0 has stored it.
          change = [key, undefined];
        }
        const pack = packOf(key);
        if (!packs.get(pack)?.push(change)) packs.set(pack, [change]);
      }
      await storage.write([...single, ...(await Promise.all([...packs].map(repack)))]);
    },
  };
}
