// @ts-check
// What a read returns. Single reads, listings, watches and batches all show a key this way.

import { Conflict, NotFound } from "./errors.js";

/**
 * A key in a listing or a batch, or one of its siblings.
 * @typedef {object} Item
 * @property {unknown} [value]
 * @property {string | null} [expires_at]
 * @property {Item[]} [siblings]
 * @property {string} [context]
 * @property {string} [etag]
 */

/**
 * All values of a key, before a merge.
 * @typedef {{ values: unknown[], context: string, expiresAt?: Date, isLww?: boolean,
 *   isLinearizable?: boolean, etag?: string }} Found
 */

/**
 * Takes apart the response to a read of one key.
 * @param {{ status: number, body: Item, context: string, expiresAt: string, isLww: boolean,
 *   isLinearizable: boolean, etag?: string }} answer
 * @returns {Found}
 */
export function foundInAnswer({ status, body, context, expiresAt, isLww, isLinearizable, etag }) {
  const item = status === 200 ? { value: body, expires_at: expiresAt, etag } : body;
  return { ...foundInItem(item), context, isLww, isLinearizable };
}

/**
 * Takes apart an item of a listing or a batch. Deleted siblings have no value.
 * @param {Item} item
 * @returns {Found}
 */
export function foundInItem(item) {
  const siblings = (item.siblings ?? [item]).filter((sibling) => "value" in sibling);
  const times = siblings.map((sibling) => sibling.expires_at);
  // These times sort as text.
  const latest = times.every(Boolean) && times.sort().at(-1);
  return {
    values: siblings.map((sibling) => sibling.value),
    context: item.context ?? "",
    expiresAt: latest ? new Date(latest) : undefined,
    etag: item.etag,
  };
}

/**
 * Returns one value. Throws `NotFound`, `Conflict`, or what `merge` throws.
 * @param {string} key
 * @param {Found} found
 * @param {import("./merges.js").Merge<unknown>} [merge]
 * @returns {import("./index.js").Entry<unknown>}
 */
export function entry(key, { values, context, expiresAt, etag }, merge) {
  if (values.length === 0) throw notFound(key, context);
  if (!merge && values.length > 1) {
    const count = `${key} has ${values.length} values`;
    const message = `${count}: give a merge, or write one with their context`;
    throw new Conflict(message, { values, context });
  }
  const value = merge ? merge.read(merge.merge(values)) : values[0];
  return { key, value, context, ...(expiresAt && { expiresAt }), ...(etag && { etag }) };
}

/**
 * Makes the error for a key without a value.
 * @param {string} key
 * @param {string} context
 */
export function notFound(key, context) {
  return new NotFound(`there is no value under ${key}`, { context });
}
