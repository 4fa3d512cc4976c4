// @ts-check
// Tests against the node at `NODE_URL`, which has the buckets `lww` and `cas` (linearizable).

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";
import { NotFound, Store, merges } from "starling-client";

const url = String(process.env.NODE_URL);
const name = crypto.randomUUID();
const store = new Store([url], { timeout: 90_000 });
const bucket = store.bucket(name);
const increment = (/** @type {number} */ count) => count + 1;

/**
 * Reads a key without the client, or writes `body` to it.
 * @param {string} key
 * @param {string} [body]
 */
async function raw(key, body) {
  const method = body ? "PUT" : "GET";
  const response = await fetch(`${url}/v1/kv/${name}/${key}`, { method, body });
  assert.equal(response.status, 200);
  return { text: await response.text(), expiresAt: response.headers.get("Expires-At") };
}

test("update keeps other fields", async () => {
  const table = JSON.parse(readFileSync(new URL("../values.json", import.meta.url), "utf8"));
  const more = ["-0", "[1.50,1E2]", "7".repeat(5000), `${"[".repeat(4900)}1.0${"]".repeat(4900)}`];
  const texts = [...table.everywhere, ...table.beyond_serde_json, ...more];
  for (const [index, text] of texts.entries()) {
    const key = `{kept}${index}`;
    const field = `"odd":{"value":${text},"version":[1,"a"]}`;
    await raw(key, `{${field}}`);
    await bucket.update(key, (fields) => ({ ...fields, other: 1 }), merges.map);
    assert((await raw(key)).text.includes(field), text);
  }
  const others = [];
  for await (const { value } of bucket.list("{kept}", merges.map)) others.push(value.other);
  assert.deepEqual(others, Array(texts.length).fill(1));
  const keys = texts.map((_, index) => ({ bucket: name, key: `{kept}${index}` }));
  const entries = await store.batch(keys.map((get) => ({ get })));
  const copies = entries.map((entry, index) => {
    assert(!(entry instanceof Error));
    return { put: { bucket: name, key: `copy${index}`, value: entry.value } };
  });
  await store.batch(copies);
  for (const [index, text] of texts.entries()) {
    assert((await raw(`copy${index}`)).text.includes(`"value":${text},`), text);
  }
});

test("numbers come back with their type", async () => {
  const value = [1318796827993409899n, 2 ** 60, -0, 0.1, 1e300];
  await bucket.put("numbers", value);
  assert.deepEqual((await bucket.get("numbers")).value, value);
  await raw("long", "1e400");
  const long = (await bucket.get("long")).value;
  assert.equal(long.text, "1e400");
  assert.throws(() => structuredClone(long));
});

test("ordinary values are written as JSON.stringify writes them", async () => {
  const twice = { a: undefined, b: [undefined, Object("text")], c: new Date(0) };
  await bucket.put("ordinary", [twice, twice]);
  assert.equal((await raw("ordinary")).text, JSON.stringify([twice, twice]));
});

test("what cannot be read again is not stored", async () => {
  const cycle = { inner: {} };
  cycle.inner = cycle;
  for (const value of [NaN, { a: [Infinity] }, new Set([1]), cycle, undefined]) {
    await assert.rejects(bucket.put("none", value), TypeError);
  }
  for (const count of [NaN, 2 ** 53]) {
    await assert.rejects(bucket.update("none", () => count, merges.counter), RangeError);
    await assert.rejects(bucket.update("none", () => ({ count }), merges.cart), RangeError);
  }
  await assert.rejects(bucket.update("none", () => new Map(), merges.map), TypeError);
  await assert.rejects(bucket.get("none"), NotFound);
  const put = (/** @type {unknown} */ value) => ({ put: { bucket: name, key: "none", value } });
  await assert.rejects(store.batch([put(1), put(undefined)]), TypeError);
  await assert.rejects(bucket.get("none"), NotFound);
});

test("where only fetch is there, a batch reaches the names that it would resolve", async (t) => {
  Reflect.set(globalThis, "Deno", {});
  t.after(() => Reflect.deleteProperty(globalThis, "Deno"));
  for (const [dots, key] of /** @type {const} */ ([[bucket, ".."], [store.bucket("."), name]])) {
    await dots.put(key, 1n << 64n, { ttl: 9000 });
    const { value, context, expiresAt } = await dots.get(key);
    assert.deepEqual([value, expiresAt instanceof Date], [1n << 64n, true]);
    await assert.rejects(dots.prolong(key, 1), /only get, put, delete and batch/);
    await dots.delete(key, { context });
    await assert.rejects(dots.get(key), NotFound);
  }
});

test("a batch of over 8 MiB is split", async () => {
  const put = { bucket: name, key: "k", value: "ü".repeat(2 << 20) };
  // The node refuses each value, and not the request.
  const kinds = (await store.batch([{ put }, { put }])).map((one) => Object(one).kind);
  assert.deepEqual(kinds, ["pair-too-large", "pair-too-large"]);
});

test("a signal ends a watch", async () => {
  const options = { after: await bucket.put("watched", 1), wait: Infinity };
  const watch = bucket.watch("watched", undefined, { ...options, signal: AbortSignal.timeout(50) });
  await assert.rejects(watch, { name: "TimeoutError" });
  await assert.rejects(bucket.watch("watched", undefined, { wait: NaN }), RangeError);
});

test("a listing goes on after an odd key", async () => {
  await raw("{t}a", '{"a":9007199254740993}');
  await raw("{t}b", '{"a":2}');
  const listing = bucket.list("{t}", merges.counter);
  assert.equal((await listing.next()).value?.value, 2);
  await assert.rejects(listing.next(), RangeError);
  const seen = [];
  const onError = (/** @type {string} */ key) => seen.push(`failed ${key}`);
  for await (const { key } of bucket.list("{t}", merges.counter, { onError })) seen.push(key);
  assert.deepEqual(seen, ["failed {t}a", "{t}b"]);
});

test("update keeps the latest expiry", async () => {
  const count = async (options = {}) => {
    await bucket.update("n", increment, merges.counter, options);
    return (await raw("n")).expiresAt ?? "";
  };
  const expiresAt = await count({ ttl: 9000 });
  assert.equal(await count(), expiresAt);
  await bucket.put("n", { a: 1 }, { ttl: 5000 });
  assert.equal(await count(), expiresAt);
  assert((await count({ ttl: 20_000 })) > expiresAt);
  await bucket.put("n", { b: 1 });
  assert.equal(await count(), "");
});

test("update refuses an lww bucket", async () => {
  const update = store.bucket("lww").update(name, increment, merges.counter);
  await assert.rejects(update, { name: "Refused", kind: "lww-bucket" });
});

test("the context of a missing key deletes nothing later", async () => {
  await bucket.delete("gone", { context: await bucket.put("gone", 1) });
  const { context } = await bucket.get("gone").catch((error) => error);
  await bucket.put("gone", 2);
  await bucket.delete("gone", { context });
  assert.equal((await bucket.get("gone")).value, 2);
});

test("misplaced and unknown arguments throw, and nothing is written", async () => {
  const [keys, cas, any] = [Object(bucket), Object(store.bucket("cas")), Object(store)];
  const context = await keys.put("args", 1);
  const etag = await cas.create(name, 1);
  const put = { bucket: "cas", key: name, value: 2 };
  for (const call of [
    () => cas.create(`${name}2`, 1, 30),
    () => cas.create(`${name}2`, 1, { TTL: 30 }),
    () => cas.create(`${name}2`, 1, { ttl: null }),
    () => cas.create(undefined, 1),
    () => cas.compareAndSet(name, etag, 2, 30),
    () => cas.compareAndProlong(name, etag, { ttl: 30 }),
    () => cas.compareAndDelete(name, etag, { ttl: 30 }),
    () => cas.put(name, 2, { etag }),
    () => cas.prolong(name, 30, etag),
    () => cas.delete(name, { ifMatch: undefined }),
    () => cas.update(name, increment, { ttl: 30 }),
    () => cas.update(name, increment, 0),
    () => cas.lock(name, 30),
    () => keys.put("args", 2, context),
    () => keys.put("args", 2, { context }, 30),
    () => keys.put("args", 2, { context, tll: 30 }),
    () => keys.put("args", 2, { context, expires_at: new Date() }),
    () => keys.put("args", 2, { ttl: 30, contxet: context }),
    () => keys.put("args", 2, { ttl: 30, etag }),
    () => keys.put("args", 2, new Error()),
    () => keys.put("args", 2, new Date()),
    () => keys.put("args", 2, { expiresAt: 0 }),
    () => keys.put({ key: "args" }, 2),
    () => keys.delete("args", context),
    () => keys.update("args", merges.counter, increment),
    () => keys.get("args", { after: context }),
    () => keys.watch("args", undefined, { context }),
    () => keys.follow("args", undefined, context).next(),
    () => keys.list({ prefix: "a" }).next(),
    () => keys.list("a", undefined, { limit: 1 }).next(),
    () => any.batch({ put }),
    () => any.batch([{ put }], "all"),
    () => any.batch([{ put }, { put: { ...put, etag } }]),
    () => any.batch([{ put: { ...put, if_match: undefined } }]),
    () => any.batch([{ put: { ...put, if_none_match: null } }]),
    () => any.batch([{ put: { ...put, merge: merges.counter } }]),
    () => any.bucket("b", { quorum: "all" }),
    () => any.bucket(),
    () => Reflect.construct(Store, [[url], "hunter2"]),
    () => Reflect.construct(Store, [url]),
    () => new Store(["localhost:8001"]),
  ]) {
    const isClear = (/** @type {Error} */ error) =>
      error instanceof TypeError && !/hunter2|is not a function/.test(error.message);
    await assert.rejects(async () => call(), isClear, String(call));
  }
  for (const none of [undefined, null, "", "*", Number(etag)]) {
    await assert.rejects(cas.compareAndSet(name, none, 2), { kind: "bad-parameter" });
    await assert.rejects(cas.compareAndProlong(name, none, 30), { kind: "bad-parameter" });
    await assert.rejects(cas.compareAndDelete(name, none), { kind: "bad-parameter" });
  }
  assert.equal((await keys.get("args")).context, context);
  assert.equal((await cas.get(name)).etag, etag);
  await assert.rejects(cas.get(`${name}2`), NotFound);
  const [stale] = await any.batch([{ put: { ...put, if_match: "1", ttl: null, context: null } }]);
  assert.equal(stale.status, 412);
  await keys.put(7, 1, { ttl: "60", context: null });
  assert((await keys.get("7", null)).expiresAt);
});

test("an entry, an error or wider options fit where their types do", async () => {
  for (const keys of [bucket, store.bucket("cas")]) {
    const key = `${name}/entry`;
    await keys.put(key, 1, await keys.get(key).catch((error) => error));
    await keys.prolong(key, 9000, await keys.get(key));
    const entry = await keys.get(key);
    await keys.put(key, 2, entry);
    const next = await keys.get(key);
    assert.deepEqual([next.value, next.expiresAt], [2, entry.expiresAt]);
    const shared = { context: next.context, after: next.context, ttl: 9000, label: "mine" };
    await keys.put(key, 3, shared);
    await keys.delete(key, await keys.get(key, undefined, shared));
    await assert.rejects(keys.get(key), NotFound);
  }
  await bucket.put("spread", 1);
  await store.batch([{ delete: { bucket: name, ...(await bucket.get("spread")) } }]);
  await assert.rejects(bucket.get("spread"), NotFound);
  const config = { nodes: [url], timeout: 90_000 };
  await assert.rejects(new Store(config.nodes, config).bucket(name).get("none"), NotFound);
});

test("a release finds that another has taken the lock", async () => {
  const [locks, key] = [store.bucket("cas"), `${name}/taken`];
  const lock = await locks.lock(key, { ttl: 600 });
  await locks.delete(key);
  const successor = await locks.lock(key, { ttl: 600 });
  const released = [await lock.release(), await successor.release()];
  assert.deepEqual([...released, lock.signal.aborted], [false, true, true]);
});

test("a write is not repeated when an open connection finds no route", async (t) => {
  const cause = Object.assign(new Error("no route"), { code: "EHOSTUNREACH", syscall: "read" });
  const fetch = t.mock.method(globalThis, "fetch", () => Promise.reject(new Error("", { cause })));
  const put = new Store([url, url], { timeout: 500 }).bucket(name).put("k", 1);
  await assert.rejects(put, { outcomeUnknown: true });
  assert.equal(fetch.mock.callCount(), 1);
});

test("a lock excludes others and reports its loss", async () => {
  const [locks, key] = [store.bucket("cas"), `${name}/lock`];
  await assert.rejects(bucket.lock(key), { kind: "no-conditions" });
  const lock = await locks.lock(key, { ttl: 4 });
  await assert.rejects(locks.lock(key, { wait: 0 }), { name: "Locked" });
  await assert.rejects(locks.lock(key, { wait: 200 }), { name: "Locked" });
  const signal = AbortSignal.timeout(100);
  await assert.rejects(locks.lock(key, { signal }), { name: "TimeoutError" });
  await Promise.all([once(lock.signal, "abort"), locks.put(key, "another")]);
  assert.throws(() => lock.check(), { name: "LockLost", message: /deleted or replaced/ });
  assert.equal(await lock.release(), false);
  await assert.rejects(locks.lock(key), { kind: "not-a-lock" });
});

test("a token is in no error", async () => {
  const put = async (/** @type {string} */ token) =>
    new Store([url], { token, timeout: 90_000 }).bucket(name).put("token", 1);
  await put("hunter2\r\n");
  await assert.rejects(put("hunter2\nx"), (error) => !inspect(error).includes("hunter2"));
});

test("a token goes to no other machine in plaintext", () => {
  const token = "hunter2";
  for (const safe of ["http://localhost:1", "http://[::1]:1", "https://kv.example"]) {
    assert.ok(new Store([safe], { token }));
  }
  for (const remote of ["http://kv.example:1", "http://127.0.0.1.example:1"]) {
    assert.throws(() => new Store([url, remote], { token }), /plaintext/);
    assert.ok(new Store([remote]));
    process.env.STARLING_SECURITY__TLS = "none";
    assert.ok(new Store([remote], { token }));
    delete process.env.STARLING_SECURITY__TLS;
  }
});
