// The operations of each model, with the TypeScript client.

import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { Locked, NotFound, Store, Unavailable, merges } from "/opt/clients/typescript/index.js";

const { MODEL, STARLING_TOKEN, URLS } = process.env;
const store = new Store(URLS.split(","), { token: STARLING_TOKEN, timeout: 3000 });
const [siblings, lww, exact] = ["siblings", "lww", "linearizable"].map((one) => store.bucket(one));
const merged = [siblings, exact];
const held = new Map();

async function get(bucket, key, value, merge) {
  try {
    return await bucket.get(key, merge);
  } catch (error) {
    if (error instanceof NotFound) return { value };
    throw error;
  }
}

async function register({ op, key, value, expected }) {
  if (op === "write") return exact.put(key, value, { context: "*" });
  for (;;) {
    const entry = await get(exact, key, null);
    if (op === "read") return entry.value;
    if (entry.value !== expected) return false;
    if (await exact.compareAndSet(key, entry.etag, value)) return true;
  }
}

async function set({ op, id, value }) {
  if (op === "add") {
    await exact.update("cleared", (old) => setTimeout(100, new Set([...old, value])), merges.set);
    if (id % 3 === 2) return lww.put(`set/${value}`, value);
    return merged[id % 3].update("set", (old) => new Set([...old, value]), merges.set);
  }
  const found = [];
  for (const bucket of merged) found.push(...(await get(bucket, "set", [], merges.set)).value);
  for await (const entry of lww.list("set/")) found.push(entry.value);
  return found;
}

async function counter({ op, id, amount }) {
  if (op === "add") {
    if (id % 3 === 2) return exact.update("number", (old) => (old ?? 0) + amount);
    return merged[id % 3].update("counter", (old) => old + amount, merges.counter);
  }
  let sum = (await get(exact, "number", 0)).value;
  for (const bucket of merged) sum += (await get(bucket, "counter", 0, merges.counter)).value;
  return sum;
}

async function lock({ op, id, owner, lease_ms }) {
  if (op === "release") {
    const { granted, loss } = held.get(owner) ?? {};
    held.delete(owner);
    await granted?.release();
    return loss;
  }
  const granted = await exact.lock("lock", { ttl: lease_ms / 1000, wait: (id % 3) * 1000 });
  const since = performance.now();
  const loss = granted.signal.aborted ? { lost_after_ms: 0 } : {};
  granted.signal.onabort = () => (loss.lost_after_ms = Math.floor(performance.now() - since));
  held.set(owner, { granted, loss });
  return String(granted.token);
}

async function reply(op) {
  try {
    return { status: "ok", value: await { register, set, counter, lock }[MODEL](op) };
  } catch (error) {
    if (error instanceof Locked) return { status: "ok", value: false };
    if (!(error instanceof Unavailable)) throw error;
    return { status: error.outcomeUnknown ? "unknown" : "failed", error: error.message };
  }
}

for await (const line of createInterface(process.stdin)) {
  console.log(JSON.stringify(await reply(JSON.parse(line))));
}
