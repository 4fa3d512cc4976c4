// @ts-check
// Tests against the node at `NODE_URL`, which has a last-write-wins bucket `lww`.

import assert from "node:assert/strict";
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

test("a token is in no error", async () => {
  const put = async (/** @type {string} */ token) =>
    new Store([url], { token, timeout: 90_000 }).bucket(name).put("token", 1);
  await put("hunter2\r\n");
  await assert.rejects(put("hunter2\nx"), (error) => !inspect(error).includes("hunter2"));
});
