// One user of the TypeScript client: `actor.mjs ROLE URLS KEY LOG TTL`. See actors.rs.

import { appendFileSync, existsSync } from "node:fs";
import { argv } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Refused, Store, Unavailable, merges } from "../../../clients/typescript/index.js";

const [role, urls, key, log, ttl] = argv.slice(2);
const store = new Store(urls.split(","), { timeout: role === "follow" ? 1000 : 60_000 });
const cas = store.bucket("cas");
const say = (text) => appendFileSync(log, `typescript ${text}\n`);

async function contend() {
  say("ready");
  for (let round = 0; round < 8; round++) {
    const lock = await cas.lock(key, { ttl });
    say(`enter ${lock.token}`);
    await sleep(20);
    say(`leave ${lock.token}`);
    await lock.release();
    await sleep(20);
  }
}

async function hold() {
  const lock = await cas.lock(key, { ttl });
  say(`enter ${lock.token}`);
  while (!lock.signal.aborted && !existsSync(`${log}.stop`)) await sleep(10);
  say(`leave ${lock.token}`);
  say((await lock.release()) ? "released" : "lost");
}

async function attempt() {
  const lock = await cas.lock(key, { ttl, wait: 1000 }).catch((error) => {
    say(error instanceof Unavailable ? "unavailable" : error);
  });
  if (await lock?.release()) say("acquired");
}

async function follow() {
  const states = store.bucket(key).follow("k", undefined, { onError: () => say("outage") });
  for await (const entry of states) say(`sees ${entry ? entry.value : "nothing"}`);
}

async function write() {
  for (const name of key.split(",")) {
    const [, , bucket, call] = name.split("-");
    const result = await oneWrite(bucket, call, name).catch((error) => error);
    if (!(result instanceof Error)) say(`${name} done`);
    else if (result instanceof Refused) say(`${name} refused`);
    else say(`${name} ${result.outcomeUnknown ? "unknown" : result}`);
  }
}

async function oneWrite(bucket, call, key) {
  const keys = store.bucket(bucket);
  const merge = () => keys.update(key, (count) => count + 1, merges.counter);
  if (call === "create") return keys.create(key, 1);
  if (call === "merge_new") return merge();
  const { context, etag = "1" } = await keys.get(key);
  return {
    put: () => keys.put(key, 1),
    put_context: () => keys.put(key, 1, { context }),
    delete: () => keys.delete(key),
    delete_context: () => keys.delete(key, { context }),
    prolong: () => keys.prolong(key, 600),
    prolong_all: () => keys.prolong(key, 600, { context: "*" }),
    prolong_context: () => keys.prolong(key, 600, { context }),
    merge,
    update: () => keys.update(key, () => 1),
    set_if: () => keys.compareAndSet(key, etag, 1),
    prolong_if: () => keys.compareAndProlong(key, etag, 600),
    delete_if: () => keys.compareAndDelete(key, etag),
    batch_put: async () => (await store.batch([{ put: { bucket, key, value: 1 } }]))[0],
    batch_delete: async () => (await store.batch([{ delete: { bucket, key } }]))[0],
  }[call]();
}

await { contend, hold, attempt, follow, write }[role]();
