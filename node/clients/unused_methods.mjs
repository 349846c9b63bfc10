// @ts-check
// Removes the methods of the SDK's classes that the chat page never calls. esbuild removes only unused functions.

import { readFileSync } from "node:fs";
import { transformSync } from "esbuild";

// esbuild prints a top-level class without indentation, and its members with two spaces.
const CLASS = /^(?:export )?class .*\{\n(?: .*\n)*\}$/gm;
const METHOD = /^ {2}(?:static )?(?:async |get |set )?\*?(#?\w+)\(.*\{\n(?: {3}.*\n)* {2}\}\n/gm;
/** A member's name after a dot, in a string of its own, or in a destructuring pattern. */
const USE = /\.(#?\w+)|["`](\w+)["`]|(?<=(?:[{,]|\*\/|\/\/.*\n)\s+)(\w+)(?=[,:]|\s+[=}])/g;
/** The first or the last words of a name that a template or a `+` completes. */
const FRAGMENT = /["`](\w{2,})(?=\$\{|" \+)|(?:\}|\+ ")([A-Z]\w+)(?=["`])/g;
/** These reach a method without its name. */
const REFLECTION = /\b(?:getOwnProperty(?:Names|Descriptors)|ownKeys)\b/;
/** The runtime calls these. */
const IMPLICIT = ["constructor", "handleEvent", "next", "return", "then", "throw", "toJSON", "toString", "valueOf"];

/** @param {string} file */
const toJavaScript = (file) =>
  transformSync(readFileSync(file, "utf8"), { loader: file.endsWith(".ts") ? "ts" : "js", target: "es2023" }).code;

/**
 * Returns the code of each SDK file that has an unused method, without it. A method stays if any code that stays has
 * its name, or could build it, whatever the object. It fails if any code could list the methods of a class.
 * @param {string[]} files All code that runs with the page.
 * @param {(file: string) => boolean} isSdk
 */
export function withoutUnusedMethods(files, isSdk) {
  const used = new Set(IMPLICIT);
  /** @type {RegExp[]} */
  const built = [];
  /** @param {string} code */
  function addUses(code) {
    for (const [, member, string, key] of code.matchAll(USE)) used.add(member ?? string ?? key);
    for (const [, first, last] of code.matchAll(FRAGMENT)) built.push(new RegExp(first ? `^${first}` : `${last}$`));
  }
  /** @param {{name: string}} method */
  const isUsed = ({ name }) => used.has(name) || built.some((pattern) => pattern.test(name));

  /** @type {{file: string, name: string, text: string}[]} */
  let unused = [];
  const sources = new Map(files.map((file) => [file, toJavaScript(file)]));
  for (const [file, code] of sources) {
    if (REFLECTION.test(code)) throw new Error(`${file} lists properties, which hides its calls: name each method`);
    /** @type {(text: string, name: string) => string} */
    const setAside = (text, name) => {
      unused.push({ file, name, text });
      return "";
    };
    addUses(isSdk(file) ? code.replace(CLASS, (body) => body.replace(METHOD, setAside)) : code);
  }
  // A used method uses others in turn.
  for (;;) {
    const reached = unused.filter(isUsed);
    if (reached.length === 0) break;
    unused = unused.filter((method) => !reached.includes(method));
    for (const { text } of reached) addUses(text);
  }

  /** @type {Map<string, string>} */
  const pruned = new Map();
  for (const { file, text } of unused) pruned.set(file, (pruned.get(file) ?? sources.get(file) ?? "").replace(text, ""));
  return pruned;
}
