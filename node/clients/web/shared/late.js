// Modules that a view loads when it first has content for them. Until then, it draws without them. No DOM.

import { attempt } from "./errors.js";
import { loaded } from "../on_demand.js";

/** Called after a module has arrived. @type {Set<() => void>} */
export const redraws = new Set();

/** @template T @param {() => Promise<T>} request */
export function late(request) {
  /** @type {T | undefined} */
  let module;
  /** @type {Promise<void> | undefined} */
  let loading;
  function load() {
    loading ??= loaded(request()).then((arrived) => {
      module = arrived;
      for (const redraw of redraws) redraw();
    });
    return loading;
  }
  /** Returns the module if it has arrived. The first call requests it, and reports a failure. */
  function get() {
    if (!loading) attempt(load());
    return module;
  }
  return { load, get, has: () => module !== undefined };
}
