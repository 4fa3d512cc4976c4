// A store, its buckets, and the call that changes a value safely. The types in index.d.ts say how
// to use them.

import * as check from "./arguments.js";
import { runBatch } from "./batch.js";
import { entry, foundInAnswer, foundInItem, notFound } from "./entry.js";
import { Refused, StarlingError, Unavailable } from "./errors.js";
import { stringify } from "./json.js";
import { acquire } from "./lock.js";
import { Nodes, WAIT_MIN_MS, hasNoNews } from "./nodes.js";
import { carriesOver } from "./retry.js";
import { canRequest } from "./transport.js";

export * from "./errors.js";
export * as merges from "./merges.js";
export { JsonNumber } from "./json.js";
export { Lock } from "./lock.js";

const QUORUM = ["r", "w", "sloppy"];

/** Longest single request of a watch. Proxies often end a request after 60 seconds. */
const POLL_MAX_MS = 30_000;

/** First and longest bound of the random pause after a lost compare-and-set. */
const BACKOFF_MS = [2, 200];

export class Store {
  #nodes;
  #timeout;

  constructor(nodes, ...rest) {
    const names = ["token", "timeout"];
    const { token, timeout = 10_000 } = check.options("new Store(nodes", rest, names);
    this.#nodes = new Nodes(nodes, token);
    this.#timeout = timeout;
  }

  bucket(name, ...rest) {
    const quorum = check.options("bucket(name", rest, QUORUM);
    return new Bucket(this.#nodes, check.name(name, "bucket"), this.#timeout, quorum);
  }

  async batch(operations, ...rest) {
    const quorum = check.options("batch(operations", rest, QUORUM);
    return runBatch(this.#nodes, operations, quorum, this.#timeout);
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

  async update(key, change, merge, ...rest) {
    check.callback(change, "change");
    check.merge(merge);
    const { ttl } = check.options("update(key, change, merge", rest, ["ttl"]);
    const deadline = this.#deadline();
    if (!merge) return this.#updateExactly(key, change, ttl, deadline);
    let found = await this.#read(key, deadline);
    if (found.isLww) {
      const message =
        "update cannot merge in a last-write-wins bucket, which drops concurrent writes: " +
        "use put, or a bucket that keeps siblings";
      throw new Refused(message, { status: 400, kind: "lww-bucket" });
    }
    let old = merge.merge(found.values);
    let value = merge.write(old, await change(merge.read(old)));
    let siblings = await this.#write(key, value, found, ttl, deadline);
    while (siblings === 0) {
      // Too many siblings, or a linearizable key has changed.
      const again = await this.#read(key, deadline);
      const next = merge.merge(again.values);
      if (found.etag && !(again.etag && carriesOver(merge, old, value, next))) {
        found = again;
        value = merge.write(next, await change(merge.read(next)));
      } else {
        found = again.values.length > 0 ? again : { ...again, expiresAt: found.expiresAt };
        value = merge.merge([...found.values, value]);
      }
      old = next;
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

  async create(key, value, ...rest) {
    const { ttl } = check.options("create(key, value", rest, ["ttl"]);
    return this.#writeIf(undefined, this.#put(key, value, undefined, ttl), this.#deadline());
  }

  async compareAndSet(key, etag, value, ...rest) {
    check.etag(etag);
    const { ttl } = check.options("compareAndSet(key, etag, value", rest, ["ttl"]);
    return this.#writeIf(etag, this.#put(key, value, undefined, ttl), this.#deadline());
  }

  async compareAndProlong(key, etag, ttl, ...rest) {
    check.options("compareAndProlong(key, etag, ttl", rest, []);
    return this.#prolongIf(key, check.etag(etag), check.ttl(ttl), this.#deadline());
  }

  async compareAndDelete(key, etag, ...rest) {
    check.options("compareAndDelete(key, etag", rest, []);
    return this.#deleteIf(key, check.etag(etag), this.#deadline());
  }

  async lock(key, ...rest) {
    const options = check.options("lock(key", rest, ["ttl", "wait", "owner", "signal"]);
    const requests = {
      name: check.name(key, "key"),
      timeout: this.#timeout,
      hasSeveralNodes: this.#nodes.areSeveral,
      create: (value, ttl, deadline) =>
        this.#writeIf(undefined, this.#put(key, value, undefined, ttl), deadline),
      prolong: (etag, ttl, deadline) => this.#prolongIf(key, etag, ttl, deadline),
      remove: (etag, deadline) => this.#deleteIf(key, etag, deadline),
      read: (deadline) => this.#read(key, deadline),
      poll: (after, end, timeout) =>
        this.#poll(key, after, end, timeout, options.signal, { Prefer: "turn" }),
    };
    return acquire(requests, options);
  }

  async get(key, merge, ...rest) {
    check.merge(merge);
    const { after } = check.options("get(key, merge", rest, ["after"]);
    if (!this.#canRequest(key)) return this.#inBatch("get", key, { merge, after });
    return entry(key, await this.#read(key, this.#deadline(), after), merge);
  }

  async watch(key, merge, ...rest) {
    check.merge(merge);
    const names = ["after", "wait", "signal"];
    const { after, wait = 30_000, signal } = check.options("watch(key, merge", rest, names);
    const end = performance.now() + wait;
    for (;;) {
      const found = await this.#poll(key, after, end, this.#timeout, signal);
      if (found) return entry(key, found, merge);
      // Also after a response that came a moment early.
      if (performance.now() + WAIT_MIN_MS >= end) return null;
    }
  }

  async *follow(key, merge, ...rest) {
    check.merge(merge);
    const options = check.options("follow(key, merge", rest, ["after", "onError", "signal"]);
    const { onError, signal } = options;
    let { after } = options;
    let hasBegun = Boolean(after);
    for (;;) {
      let found;
      try {
        found = await (hasBegun
          ? this.#poll(key, after, Infinity, this.#timeout, signal)
          : this.#read(key, this.#deadline(), after, signal));
      } catch (error) {
        if (!(error instanceof Unavailable)) throw error;
        // It comes after the whole timeout, so this does not spin.
        await onError?.(error);
      }
      if (!found) continue;
      hasBegun = true;
      // The context of a tombstone cannot be covered once that is collected.
      after = found.values.length > 0 ? found.context : undefined;
      let state;
      try {
        state = found.values.length > 0 ? entry(key, found, merge) : null;
      } catch (error) {
        if (!onError) throw error;
        await onError(error);
        continue;
      }
      yield state;
    }
  }

  async put(key, value, ...rest) {
    const names = ["context", "ttl", "expiresAt"];
    const { context, ttl, expiresAt } = check.options("put(key, value", rest, names);
    if (!this.#canRequest(key)) {
      const seconds = expiresAt ? secondsUntil(expiresAt) : ttl;
      return this.#inBatch("put", key, { value, context, ttl: seconds });
    }
    const request = { ...this.#put(key, value, context, ttl, expiresAt), mayRepeat: false };
    return (await this.#ask(request, this.#deadline())).context;
  }

  async prolong(key, ttl, ...rest) {
    const query = { ...this.#ofWrites, ttl: check.ttl(ttl) };
    const { context } = check.options("prolong(key, ttl", rest, ["context"]);
    // Without a context, a second request could reach a value that was written after the first.
    const mayRepeat = !["", "*"].includes(context?.trim() ?? "");
    const request = { method: "PATCH", path: this.#pathOf(key), query, context, mayRepeat };
    const answer = await this.#ask(request, this.#deadline());
    if (answer.status === 404) throw notFound(key, answer.context);
    return answer.context;
  }

  async delete(key, ...rest) {
    const { context } = check.options("delete(key", rest, ["context"]);
    if (!this.#canRequest(key)) {
      await this.#inBatch("delete", key, { context });
      return;
    }
    const request = { method: "DELETE", path: this.#pathOf(key), query: this.#ofWrites, context };
    await this.#ask({ ...request, mayRepeat: false }, this.#deadline());
  }

  async *list(prefix, merge, ...rest) {
    check.name(prefix ?? "", "prefix");
    check.merge(merge);
    const names = ["onError", "reverse", "startAfter", "pageSize"];
    const options = check.options("list(prefix, merge", rest, names);
    const { onError, reverse, startAfter, pageSize } = options;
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

  async #prolongIf(key, etag, ttl, deadline) {
    const request = { method: "PATCH", path: this.#pathOf(key), query: { ttl } };
    // A key without a value gets 404, which has no ETag.
    return (await this.#writeIf(etag, request, deadline)) || null;
  }

  async #deleteIf(key, etag, deadline) {
    const request = { method: "DELETE", path: this.#pathOf(key) };
    return (await this.#writeIf(etag, request, deadline)) !== null;
  }

  /** Makes one long poll, which ends by `end`. Returns null if there is no news. */
  async #poll(key, after, end, timeout, signal, condition) {
    // No longer than the timeout of a write, which the node must allow anyway.
    const waitUntil = Math.min(end, performance.now() + Math.min(this.#timeout * 0.9, POLL_MAX_MS));
    const request = { ...this.#get(key, after), waitUntil, signal, condition };
    const deadline = Math.max(waitUntil, performance.now() + WAIT_MIN_MS) + timeout;
    const answer = await this.#ask(request, deadline);
    return hasNoNews(request, answer.status) ? null : foundInAnswer(answer);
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
  async #read(key, deadline, after, signal) {
    return foundInAnswer(await this.#ask({ ...this.#get(key, after), signal }, deadline));
  }

  /** Returns how many siblings the key has now, or 0 if it must be read and merged again. */
  async #write(key, value, found, ttl, deadline) {
    const expiresAt = ttl === undefined ? found.expiresAt : undefined;
    const request = this.#put(key, value, found.context, ttl, expiresAt);
    // The condition "no value" can hold twice, with a delete in between.
    if (found.isLinearizable && found.values.length === 0) request.mayRepeat = false;
    try {
      const answer = await this.#ask(request, deadline);
      return answer.body.siblings;
    } catch (error) {
      if (error instanceof Refused && [409, 412].includes(error.status)) return 0;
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

function secondsUntil(time) {
  return Math.min(Math.max(Math.round((time.getTime() - Date.now()) / 1000), 1), check.TTL_MAX_S);
}

function pathOf(given) {
  const names = given.map((name) => check.name(name, "key"));
  if (names.includes("")) {
    const message = "the name of a bucket or key cannot be empty";
    throw new Refused(message, { status: 400, kind: "bad-key" });
  }
  return `/v1/kv/${names.map(encodeURIComponent).join("/")}`;
}
