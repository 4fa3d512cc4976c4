// @ts-check
// What an update may keep after it has lost a race in a linearizable bucket.

import { stringify } from "./json.js";
import { cart, counter, map, set } from "./merges.js";

/**
 * True if merging `changed`, which was made of `old`, into `next` brings nothing of `old` back.
 *
 * The key may have been deleted and written again. A field of a map, and a custom value, can then
 * look like a successor of the old one.
 * @param {import("./merges.js").Merge<any>} merge
 * @param {Record<string, unknown>} old
 * @param {Record<string, unknown>} changed
 * @param {Record<string, unknown>} next
 */
export function carriesOver(merge, old, changed, next) {
  if (![counter, set, map, cart].includes(merge)) return false;
  if (stringify(merge.merge([next, old])) !== stringify(next)) return false;
  /** @param {string} name */
  const isChangedTwice = (name) =>
    [changed, next].every((value) => stringify(value[name]) !== stringify(old[name]));
  return merge !== map || !Object.keys(old).some(isChangedTwice);
}
