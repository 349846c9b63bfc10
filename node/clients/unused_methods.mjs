// @ts-check
// Removes the methods of the SDK's classes that the chat page never calls. esbuild removes only unused functions.

import { readFileSync } from "node:fs";
import { transformSync } from "esbuild";

// esbuild prints a top-level class without indentation, and its members with two spaces.
const CLASS = /^(?:export )?class .*\{\n(?: .*\n)*\}$/gm;
const METHOD = /^ {2}(?:static )?(?:async |get |set )?\*?(#?\w+)\(.*\{\n(?: {3}.*\n)* {2}\}\n/gm;
/** A member's name after a dot, in a string of its own, or in a destructuring pattern. */
const USE = /\.(#?\w+)|"(\w+)"|(?<=[{,]\s+)(\w+)(?=[,:]|\s+[=}])/g;
/** The runtime calls these. */
const IMPLICIT = ["constructor", "handleEvent", "next", "return", "then", "throw", "toJSON", "toString", "valueOf"];

/** @param {string} file */
const toJavaScript = (file) =>
  transformSync(readFileSync(file, "utf8"), { loader: file.endsWith(".ts") ? "ts" : "js", target: "es2023" }).code;

/**
 * Returns the code of each SDK file that has an unused method, without it. A method stays if any code that stays has
 * its name, whatever the object, so the SDK must not compute the name of a method.
 * @param {string[]} files All code that runs with the page.
 * @param {(file: string) => boolean} isSdk
 */
export function withoutUnusedMethods(files, isSdk) {
  const used = new Set(IMPLICIT);
  /** @param {string} code */
  function addUses(code) {
    for (const [, member, string, key] of code.matchAll(USE)) used.add(member ?? string ?? key);
  }

  /** @type {{file: string, name: string, text: string}[]} */
  let unused = [];
  const sources = new Map(files.map((file) => [file, toJavaScript(file)]));
  for (const [file, code] of sources) {
    /** @type {(text: string, name: string) => string} */
    const setAside = (text, name) => {
      unused.push({ file, name, text });
      return "";
    };
    addUses(isSdk(file) ? code.replace(CLASS, (body) => body.replace(METHOD, setAside)) : code);
  }
  // A used method uses others in turn.
  for (;;) {
    const reached = unused.filter(({ name }) => used.has(name));
    if (reached.length === 0) break;
    unused = unused.filter(({ name }) => !used.has(name));
    for (const { text } of reached) addUses(text);
  }

  /** @type {Map<string, string>} */
  const pruned = new Map();
  for (const { file, text } of unused) pruned.set(file, (pruned.get(file) ?? sources.get(file) ?? "").replace(text, ""));
  return pruned;
}
