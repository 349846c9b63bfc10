// Encrypts the values of an `AppStorage` with AES-GCM.

import { fromBase64, fromUtf8, toBase64, toUtf8 } from "../platform.ts";
import { type AppStorage, type StorageChange, StorageError } from "./storage.ts";

const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const CHECK_BYTES = 6;
/** The key's check value, the nonce and the ciphertext. */
const FORMAT = /^([\w+/]{8})\.([\w+/]{16})\./;

/**
 * Returns a storage that encrypts each value, and binds it to its name. `key` is 32 random bytes or an AES-GCM key.
 * The names stay readable: they hold the IDs of conversations and messages.
 */
export async function encryptedStorage(storage: AppStorage, key: Uint8Array | CryptoKey): Promise<AppStorage> {
  if (typeof crypto === "undefined" || !crypto.subtle) {
    throw new StorageError("unavailable", "this runtime has no crypto.subtle; encrypt in your own AppStorage");
  }
  if (ArrayBuffer.isView(key) ? key.length !== KEY_BYTES : key?.algorithm?.name !== "AES-GCM") {
    throw new TypeError(`the key must be ${KEY_BYTES} random bytes, or a CryptoKey for AES-GCM`);
  }
  const { subtle } = crypto;
  const secret = ArrayBuffer.isView(key)
    ? await subtle.importKey("raw", new Uint8Array(key), "AES-GCM", false, ["encrypt", "decrypt"])
    : key;
  const parameters = (name: string, iv: BufferSource) => ({ name: "AES-GCM", iv, additionalData: toUtf8(name) });
  const encrypt = async (name: string, nonce: BufferSource, text: string) =>
    new Uint8Array(await subtle.encrypt(parameters(name, nonce), secret, toUtf8(text)));
  // It tells another key from damage, after which the messenger would delete records.
  const check = toBase64((await encrypt("", new Uint8Array(NONCE_BYTES), "")).subarray(0, CHECK_BYTES));

  async function toStored([name, text]: StorageChange): Promise<StorageChange> {
    if (text === undefined) return [name, undefined];
    const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
    return [name, `${check}.${toBase64(nonce)}.${toBase64(await encrypt(name, nonce, text))}`];
  }

  async function fromStored([name, stored]: [string, string]): Promise<[string, string]> {
    const [header = "", storedCheck = check, nonce = ""] = FORMAT.exec(stored) ?? [];
    try {
      const ciphertext = fromBase64(stored.slice(header.length));
      const bytes = await subtle.decrypt(parameters(name, fromBase64(nonce)), secret, ciphertext);
      return [name, fromUtf8(new Uint8Array(bytes))];
    } catch {
      // The messenger reports an empty value as damaged.
      if (storedCheck === check) return [name, ""];
      const text = "the storage was encrypted with another key; pass that, or delete it and its unsent messages";
      throw new StorageError("wrongKey", text);
    }
  }

  return {
    sharedAs: storage.sharedAs,
    read: async (prefix) => Promise.all((await storage.read(prefix)).map(fromStored)),
    write: async (changes) => storage.write(await Promise.all(changes.map(toStored))),
  };
}
