// Encrypts a call's session descriptions and candidates with keys that exist only during that call.
//
// They hold IP addresses and are stored like any message, so this applies also in a plain conversation.

import { fromBase64, fromUtf8, toBase64, toUtf8 } from "./platform.ts";

const CURVE = { name: "ECDH", namedCurve: "P-256" };

export interface CallKeys {
  privateKey: CryptoKey;
  /** The uncompressed point in base64. */
  publicKey: string;
}

export async function generateKeys(): Promise<CallKeys> {
  const { privateKey, publicKey } = await crypto.subtle.generateKey(CURVE, false, ["deriveBits"]);
  return { privateKey, publicKey: toBase64(new Uint8Array(await crypto.subtle.exportKey("raw", publicKey))) };
}

export async function deriveKey(privateKey: CryptoKey, peerKey: string, id: string): Promise<CryptoKey> {
  const peer = await crypto.subtle.importKey("raw", fromBase64(peerKey), CURVE, false, []);
  const shared = await crypto.subtle.deriveBits({ name: "ECDH", public: peer }, privateKey, 256);
  const material = await crypto.subtle.importKey("raw", shared, "HKDF", false, ["deriveKey"]);
  const hkdf = { name: "HKDF", hash: "SHA-256", salt: new Uint8Array(), info: toUtf8(`timcluster.call ${id}`) };
  return crypto.subtle.deriveKey(hkdf, material, { name: "AES-GCM", length: 256 }, false, ["encrypt", "decrypt"]);
}

function parameters(fromCaller: boolean, number: number): AesGcmParams {
  const iv = new Uint8Array(12);
  iv[0] = fromCaller ? 0 : 1;
  new DataView(iv.buffer).setUint32(8, number);
  return { name: "AES-GCM", iv };
}

export async function encrypt(key: CryptoKey, fromCaller: boolean, number: number, text: string): Promise<string> {
  return toBase64(new Uint8Array(await crypto.subtle.encrypt(parameters(fromCaller, number), key, toUtf8(text))));
}

export async function decrypt(key: CryptoKey, fromCaller: boolean, number: number, data: string): Promise<string> {
  return fromUtf8(new Uint8Array(await crypto.subtle.decrypt(parameters(fromCaller, number), key, fromBase64(data))));
}
