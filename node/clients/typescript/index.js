// A store, its buckets, and the call that changes a value safely. The types in index.d.ts say how
// to use them.

import { Conflict, NotFound, Refused, StarlingError } from "./errors.js";
import { stringify } from "./json.js";
import { Nodes } from "./nodes.js";

export * from "./errors.js";
export * as merges from "./merges.js";
export { JsonNumber } from "./json.js";

/** Longest TTL that a node accepts. */
const TTL_MAX_S = 100 * 365 * 24 * 3600;

export class Store {
  #nodes;
  #timeout;

  constructor(nodes, { token, timeout = 10_000 } = {}) {
    this.#nodes = new Nodes(nodes, token);
    this.#timeout = timeout;
  }

  bucket(name) {
    return new Bucket(this.#nodes, name, this.#timeout);
  }
}

export class Bucket {
  #nodes;
  #path;
  #timeout;

  constructor(nodes, name, timeout) {
    this.#nodes = nodes;
    this.#path = `/v1/kv/${segment(name)}`;
    this.#timeout = timeout;
  }

  async update(key, change, merge, { ttl } = {}) {
    const deadline = this.#deadline();
    let found = await this.#read(key, deadline);
    if (found.isLww) {
      const message =
        "update cannot merge in a last-write-wins bucket, which drops concurrent writes: " +
        "use put, or a bucket that keeps siblings";
      throw new Refused(message, { status: 400, kind: "lww-bucket" });
    }
    const old = merge.merge(found.values);
    let value = merge.write(old, await change(merge.read(old)));
    let siblings = await this.#write(key, value, found, ttl, deadline);
    while (siblings === 0) {
      // The key had too many siblings for one more. The next write replaces them.
      const again = await this.#read(key, deadline);
      found = again.values.length > 0 ? again : { ...again, expiresAt: found.expiresAt };
      value = merge.merge([...found.values, value]);
      siblings = await this.#write(key, value, found, ttl, deadline);
    }
    if (siblings > 1) {
      try {
        found = await this.#read(key, deadline);
        if (found.values.length > 0) {
          value = merge.merge(found.values);
          await this.#write(key, value, found, ttl, deadline);
        }
      } catch (error) {
        // Others wrote at the same time. If this fails, the next update merges. The change is
        // stored, so an error here would make the caller apply it twice.
        const expected = [StarlingError, TypeError, RangeError];
        if (!expected.some((type) => error instanceof type)) throw error;
      }
    }
    return merge.read(value);
  }

  async get(key, merge) {
    const { values, context } = await this.#read(key, this.#deadline());
    if (values.length === 0) throw new NotFound(`there is no value under ${key}`, { context });
    return entry(key, values, context, merge);
  }

  async put(key, value, { context, ttl } = {}) {
    const request = this.#put(key, value, context, ttl, false);
    return (await this.#ask(request, this.#deadline())).context;
  }

  async delete(key, { context } = {}) {
    const request = { method: "DELETE", path: this.#pathOf(key), context, mayRepeat: false };
    await this.#ask(request, this.#deadline());
  }

  async *list(prefix, merge, { onError } = {}) {
    let firstError;
    for await (const item of this.#items(prefix)) {
      let found;
      try {
        found = entry(item.key, valuesOf(item), item.context, merge);
      } catch (error) {
        if (onError) await onError(item.key, error);
        else firstError ??= error;
        continue;
      }
      yield found;
    }
    if (firstError !== undefined) throw firstError;
  }

  async *#items(prefix) {
    let query = { prefix };
    while (query) {
      const request = { method: "GET", path: this.#path, query, mayRepeat: true };
      const { items, next } = (await this.#ask(request, this.#deadline())).body;
      yield* items;
      query = next === null ? null : { prefix, start: next };
    }
  }

  /** Returns the values of a key, their context and their expiry. */
  async #read(key, deadline) {
    const request = { method: "GET", path: this.#pathOf(key), mayRepeat: true };
    const { status, context, body, expiresAt, isLww } = await this.#ask(request, deadline);
    if (status === 404) return { values: [], context, isLww };
    if (status === 200) return { values: [body], context, expiresAt, isLww };
    return { values: valuesOf(body), context, expiresAt: latestExpiry(body.siblings), isLww };
  }

  /** Returns how many siblings the key has now, or 0 if it had too many for one more. */
  async #write(key, value, found, ttl, deadline) {
    const expiresAt = ttl === undefined ? found.expiresAt : null;
    // Older nodes ignore `Expires-At` and use the TTL.
    const seconds = expiresAt ? secondsUntil(expiresAt) : ttl;
    const request = { ...this.#put(key, value, found.context, seconds, true), expiresAt };
    try {
      const answer = await this.#ask(request, deadline);
      return answer.body.siblings;
    } catch (error) {
      if (error instanceof Refused && error.status === 409) return 0;
      throw error;
    }
  }

  #put(key, value, context, ttl, mayRepeat) {
    const json = stringify(value);
    const query = ttl === undefined ? {} : { ttl };
    return { method: "PUT", path: this.#pathOf(key), query, context, value: json, mayRepeat };
  }

  #ask(request, deadline) {
    return this.#nodes.ask(request, this.#timeout, deadline);
  }

  #pathOf(key) {
    return `${this.#path}/${segment(key)}`;
  }

  #deadline() {
    return performance.now() + this.#timeout;
  }
}

/** Returns the values of a key, as an answer shows them. Deleted siblings have none. */
function valuesOf(shown) {
  const siblings = shown.siblings ?? [shown];
  return siblings.filter((sibling) => "value" in sibling).map((sibling) => sibling.value);
}

/** Returns when the last value expires, or null if one of them never does. */
function latestExpiry(siblings) {
  const times = siblings.filter((one) => "value" in one).map((one) => one.expires_at);
  return times.every(Boolean) ? times.sort().at(-1) : null;
}

function secondsUntil(time) {
  return Math.min(Math.max(Math.round((Date.parse(time) - Date.now()) / 1000), 1), TTL_MAX_S);
}

/** Escapes a name for a path. `fetch` resolves "." and ".." even when they are escaped. */
function segment(name) {
  if (name === "." || name === "..") throw new TypeError(`fetch cannot request the name "${name}"`);
  return encodeURIComponent(name);
}

function entry(key, values, context, merge) {
  if (merge) return { key, value: merge.read(merge.merge(values)), context };
  if (values.length > 1) {
    const count = `${key} has ${values.length} values`;
    throw new Conflict(`${count}: give a merge, or write one with their context`, {
      values,
      context,
    });
  }
  return { key, value: values[0], context };
}
