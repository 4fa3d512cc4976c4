// A store, its buckets, and the call that changes a value safely. The types in index.d.ts say how
// to use them.

import { runBatch } from "./batch.js";
import { entry, foundInAnswer, foundInItem, notFound } from "./entry.js";
import { Refused, StarlingError, Unavailable } from "./errors.js";
import { stringify } from "./json.js";
import { Nodes, WAIT_MIN_MS, hasNoNews } from "./nodes.js";
import { canRequest } from "./transport.js";

export * from "./errors.js";
export * as merges from "./merges.js";
export { JsonNumber } from "./json.js";

/** Longest TTL that a node accepts. */
const TTL_MAX_S = 100 * 365 * 24 * 3600;

/** Longest single request of a watch. Proxies often end a request after 60 seconds. */
const POLL_MAX_MS = 30_000;

/** First and longest bound of the random pause after a lost compare-and-set. */
const BACKOFF_MS = [2, 200];

export class Store {
  #nodes;
  #timeout;

  constructor(nodes, { token, timeout = 10_000 } = {}) {
    this.#nodes = new Nodes(nodes, token);
    this.#timeout = timeout;
  }

  bucket(name, { r, w, sloppy } = {}) {
    return new Bucket(this.#nodes, name, this.#timeout, { r, w, sloppy });
  }

  async batch(operations, { r, w, sloppy } = {}) {
    return runBatch(this.#nodes, operations, { r, w, sloppy }, this.#timeout);
  }
}

export class Bucket {
  #nodes;
  #name;
  #timeout;
  #ofReads;
  #ofWrites;

  constructor(nodes, name, timeout, { r, w, sloppy } = {}) {
    this.#nodes = nodes;
    this.#name = String(name);
    this.#timeout = timeout;
    this.#ofReads = { r, sloppy };
    this.#ofWrites = { w, sloppy };
  }

  async update(key, change, merge, { ttl } = {}) {
    const deadline = this.#deadline();
    if (!merge) return this.#updateExactly(key, change, ttl, deadline);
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

  async create(key, value, { ttl } = {}) {
    return this.#writeIf(undefined, this.#put(key, value, undefined, ttl), this.#deadline());
  }

  async compareAndSet(key, etag, value, { ttl } = {}) {
    return this.#writeIf(checked(etag), this.#put(key, value, undefined, ttl), this.#deadline());
  }

  async compareAndDelete(key, etag) {
    const request = { method: "DELETE", path: this.#pathOf(key) };
    return (await this.#writeIf(checked(etag), request, this.#deadline())) !== null;
  }

  async get(key, merge, { after } = {}) {
    if (!this.#canRequest(key)) return this.#inBatch("get", key, { merge, after });
    return entry(key, await this.#read(key, this.#deadline(), after), merge);
  }

  async watch(key, merge, { after, wait = 30_000, signal } = {}) {
    if (!(typeof wait === "number" && wait >= 0)) {
      throw new RangeError(`wait is ${wait}: give a number of milliseconds, at least 0`);
    }
    const end = performance.now() + wait;
    // No longer than the timeout of a write, which the node must allow anyway.
    const poll = Math.min(this.#timeout * 0.9, POLL_MAX_MS);
    for (;;) {
      const waitUntil = Math.min(end, performance.now() + poll);
      const request = { ...this.#get(key, after), waitUntil, signal };
      const answer = await this.#ask(request, waitUntil + this.#timeout);
      if (!hasNoNews(request, answer.status)) return entry(key, foundInAnswer(answer), merge);
      // Also after a response that came a moment early.
      if (performance.now() + WAIT_MIN_MS >= end) return null;
    }
  }

  async put(key, value, { context, ttl, expiresAt } = {}) {
    if (!this.#canRequest(key)) {
      const seconds = expiresAt ? secondsUntil(expiresAt) : ttl;
      return this.#inBatch("put", key, { value, context, ttl: seconds });
    }
    const request = { ...this.#put(key, value, context, ttl, expiresAt), mayRepeat: false };
    return (await this.#ask(request, this.#deadline())).context;
  }

  async prolong(key, ttl, { context } = {}) {
    const query = { ...this.#ofWrites, ttl };
    const request = { method: "PATCH", path: this.#pathOf(key), query, context, mayRepeat: true };
    const answer = await this.#ask(request, this.#deadline());
    if (answer.status === 404) throw notFound(key, answer.context);
    return answer.context;
  }

  async delete(key, { context } = {}) {
    if (!this.#canRequest(key)) {
      await this.#inBatch("delete", key, { context });
      return;
    }
    const request = { method: "DELETE", path: this.#pathOf(key), query: this.#ofWrites, context };
    await this.#ask({ ...request, mayRepeat: false }, this.#deadline());
  }

  async *list(prefix, merge, { onError, reverse, startAfter, pageSize } = {}) {
    if (startAfter && !prefix) {
      const message = "a listing can start after a key only with a prefix";
      throw new Refused(message, { status: 400, kind: "bad-parameter" });
    }
    const range = { prefix: prefix || undefined, start: startAfter || undefined, reverse };
    const query = { ...range, limit: pageSize, r: this.#ofReads.r };
    let firstError;
    for await (const item of this.#items(query)) {
      let found;
      try {
        found = entry(item.key, foundInItem(item), merge);
      } catch (error) {
        if (onError) await onError(item.key, error);
        else firstError ??= error;
        continue;
      }
      yield found;
    }
    if (firstError !== undefined) throw firstError;
  }

  async #updateExactly(key, change, ttl, deadline) {
    for (let backoff = BACKOFF_MS[0]; ; backoff = Math.min(2 * backoff, BACKOFF_MS[1])) {
      const found = await this.#read(key, deadline);
      const value = await change(found.values[0]);
      const expiresAt = ttl === undefined ? found.expiresAt : undefined;
      const request = this.#put(key, value, undefined, ttl, expiresAt);
      if ((await this.#writeIf(found.etag, request, deadline)) !== null) return value;
      if (performance.now() + backoff >= deadline) {
        throw new Unavailable(`other clients kept writing ${key} first`, { outcomeUnknown: false });
      }
      await new Promise((wake) => setTimeout(wake, Math.random() * backoff));
    }
  }

  /**
   * Writes if the key has `etag`, or without one no value. Returns the new ETag, which is empty
   * after a delete, or null if it has not.
   */
  async #writeIf(etag, request, deadline) {
    const condition = etag ? { "If-Match": `"${etag}"` } : { "If-None-Match": "*" };
    try {
      return (await this.#ask({ ...request, condition, mayRepeat: false }, deadline)).etag ?? "";
    } catch (error) {
      if (error instanceof Refused && error.status === 412) return null;
      throw error;
    }
  }

  async *#items(query) {
    while (query) {
      const request = { method: "GET", path: this.#pathOf(), query, mayRepeat: true };
      const { items, next } = (await this.#ask(request, this.#deadline())).body;
      yield* items;
      query = next === null ? null : { ...query, start: next };
    }
  }

  /** Returns the values of a key, their context and their expiry. */
  async #read(key, deadline, after) {
    return foundInAnswer(await this.#ask(this.#get(key, after), deadline));
  }

  /** Returns how many siblings the key has now, or 0 if it had too many for one more. */
  async #write(key, value, found, ttl, deadline) {
    const expiresAt = ttl === undefined ? found.expiresAt : undefined;
    const request = this.#put(key, value, found.context, ttl, expiresAt);
    try {
      const answer = await this.#ask(request, deadline);
      return answer.body.siblings;
    } catch (error) {
      if (error instanceof Refused && error.status === 409) return 0;
      if (error instanceof Refused && error.status === 413) {
        error.message += "; a linearizable bucket needs no merge, so its values need not grow";
      }
      throw error;
    }
  }

  #get(key, after) {
    const query = { ...this.#ofReads, after: after || undefined };
    return { method: "GET", path: this.#pathOf(key), query, mayRepeat: true };
  }

  #put(key, value, context, ttl, expiresAt) {
    return {
      method: "PUT",
      path: this.#pathOf(key),
      // Older nodes ignore `Expires-At` and use the TTL.
      query: { ...this.#ofWrites, ttl: expiresAt ? secondsUntil(expiresAt) : ttl },
      expiresAt: expiresAt?.toISOString(),
      context,
      value: stringify(value),
      mayRepeat: true,
    };
  }

  /** Runs one operation as a batch, which has the names in its body and not in its path. */
  async #inBatch(kind, key, fields) {
    const operation = { [kind]: { bucket: this.#name, key: String(key), ...fields } };
    const quorum = { ...this.#ofReads, ...this.#ofWrites };
    const [result] = await runBatch(this.#nodes, [operation], quorum, this.#timeout);
    if (result instanceof Error) throw result;
    return result;
  }

  #ask(request, deadline) {
    return this.#nodes.ask(request, this.#timeout, deadline);
  }

  #canRequest(key) {
    return canRequest(pathOf([this.#name, key]));
  }

  /** Returns the path of the bucket, or of a key in it. */
  #pathOf(...key) {
    const path = pathOf([this.#name, ...key]);
    if (canRequest(path)) return path;
    throw new TypeError(
      'outside Node, only get, put, delete and batch work with the names "." and ".."',
    );
  }

  #deadline() {
    return performance.now() + this.#timeout;
  }
}

/** Refuses what is no ETag, such as the `undefined` of an entry from another kind of bucket. */
function checked(etag) {
  if (typeof etag === "string" && /^[0-9]+$/.test(etag)) return etag;
  const message = `${JSON.stringify(String(etag))} is no ETag of a linearizable bucket`;
  throw new Refused(message, { status: 400, kind: "bad-parameter" });
}

function secondsUntil(time) {
  return Math.min(Math.max(Math.round((time.getTime() - Date.now()) / 1000), 1), TTL_MAX_S);
}

function pathOf(names) {
  if (names.includes("")) {
    const message = "the name of a bucket or key cannot be empty";
    throw new Refused(message, { status: 400, kind: "bad-key" });
  }
  return `/v1/kv/${names.map(encodeURIComponent).join("/")}`;
}
