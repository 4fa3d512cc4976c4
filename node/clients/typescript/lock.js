// @ts-check
// A lock: a lease in a linearizable bucket that renews itself.
//
// All clients and `starling lock` follow one protocol, which node/docs/locks.md describes.

import { LockLost, Locked, Refused, Unavailable } from "./errors.js";

/** @import { Found } from "./entry.js" */

/**
 * The requests for the key of a lock. Each gets its deadline, a time of `performance.now`.
 * @typedef {object} Key
 * @property {string} name
 * @property {number} timeout Of the store.
 * @property {boolean} hasSeveralNodes
 * @property {(value: unknown, ttl: number, deadline: number) => Promise<string | null>} create
 * @property {(etag: string, ttl: number, deadline: number) => Promise<string | null>} prolong
 * @property {(etag: string, deadline: number) => Promise<boolean>} remove
 * @property {(deadline: number) => Promise<Found>} read
 * @property {(after: string, end: number, timeout: number) => Promise<Found | null>} poll
 */

/** Longest lease. A holder that dies blocks the others for so long. */
const TTL_MAX_S = 24 * 3600;

/** Part of the TTL after which a lease is renewed. */
const RENEW_AT = 1 / 4;

/** Part of the TTL after which a lease counts as lost. The rest is for clock skew, and to stop. */
const LOST_AT = 3 / 4;

/** Part of the TTL that one request may take, so that a renewal outlasts a node that hangs. */
const REQUEST_TIME = 1 / 5;

/** The least time for a request, however little of the wait is left. */
const REQUEST_MIN_MS = 1000;

/** Pause after a request that failed. */
const PAUSE_MS = 50;

const NOT_RENEWED = "no renewal succeeded in time";
const TAKEN_AWAY = "its key was deleted or replaced";

/** See `Lock` in index.d.ts. */
export class Lock {
  #lease;
  #etag;
  #lostAt = 0;
  #cause = NOT_RENEWED;
  #hasEnded = false;
  #lost = new AbortController();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #renewal;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #expiry;
  /** @type {Promise<boolean> | undefined} */
  #removal;

  /**
   * @param {Lease} lease
   * @param {string} etag
   * @param {number} sentAt
   */
  constructor(lease, etag, sentAt) {
    this.#lease = lease;
    this.#etag = etag;
    this.token = BigInt(etag);
    this.signal = this.#lost.signal;
    this.#extend(sentAt);
  }

  /** Once this is false it stays so, whatever a late response says. */
  get held() {
    if (performance.now() >= this.#lostAt) this.#lose(this.#cause);
    return !this.#hasEnded;
  }

  check() {
    if (this.held) return;
    throw this.signal.reason ?? this.#error("this process does not hold it");
  }

  async release() {
    const wasHeld = this.held;
    this.#end();
    // A second call's delete would look like another client's.
    this.#removal ??= this.#lease.remove(this.#etag).finally(() => (this.#removal = undefined));
    const wasThere = await this.#removal;
    if (wasHeld && !wasThere) this.#lost.abort(this.#error(TAKEN_AWAY));
    return wasHeld && wasThere;
  }

  /** @param {number} sentAt When the request was sent that has started the lease. */
  #extend(sentAt) {
    this.#lostAt = sentAt + this.#lease.ttlMs * LOST_AT;
    this.#cause = NOT_RENEWED;
    clearTimeout(this.#expiry);
    this.#expiry = setTimeout(() => this.#lose(this.#cause), this.#lostAt - performance.now());
    this.#renewIn(sentAt + this.#lease.ttlMs * RENEW_AT - performance.now());
  }

  /** @param {number} delay */
  #renewIn(delay) {
    if (this.held) this.#renewal = setTimeout(() => this.#renew(), Math.max(delay, 0));
  }

  async #renew() {
    if (!this.held) return;
    const sentAt = performance.now();
    try {
      const renewed = await this.#lease.prolong(this.#etag);
      // An earlier renewal, whose response was lost, may have changed the ETag.
      const etag = renewed ?? this.#lease.ownEtag(await this.#lease.read());
      if (!this.held) return;
      if (!etag) return this.#lose(TAKEN_AWAY);
      this.#etag = etag;
      if (renewed) this.#extend(sentAt);
      else this.#renewIn(0);
    } catch (error) {
      this.#cause = `${NOT_RENEWED}: ${Object(error).message}`;
      this.#renewIn(PAUSE_MS);
    }
  }

  /** @param {string} cause */
  #lose(cause) {
    if (this.#hasEnded) return;
    this.#end();
    this.#lost.abort(this.#error(cause));
  }

  #end() {
    this.#hasEnded = true;
    clearTimeout(this.#renewal);
    clearTimeout(this.#expiry);
  }

  /** @param {string} cause */
  #error(cause) {
    return new LockLost(`the lock ${this.#lease.key.name} is lost: ${cause}`);
  }
}

/**
 * See `Bucket.lock` in index.d.ts.
 * @param {Key} key
 * @param {import("./index.js").LockOptions} options
 */
export async function acquire(key, { ttl = 30, wait = Infinity, owner = "", signal }) {
  if (ttl > TTL_MAX_S) {
    const cause = `ttl=${ttl} is too long for a lock, which renews itself: give at most`;
    throw new Refused(`${cause} ${TTL_MAX_S}`, { status: 400, kind: "bad-parameter" });
  }
  const lease = new Lease(key, ttl, owner);
  const end = performance.now() + wait;
  // Without a wait for other holders, a failover gets the time of any other call.
  lease.giveUpAt = performance.now() + (wait > 0 ? Math.max(wait, REQUEST_MIN_MS) : key.timeout);
  // One node that hangs must not use up the wait.
  let mayFailOver = key.hasSeveralNodes;
  /**
   * What the key holds; null: that is unknown. The first guess is that it is free.
   * A short wait reads first, since it can give a read up at once.
   * @type {Found | null}
   */
  let found = wait > 0 && wait < key.timeout ? null : { values: [], context: "" };
  for (;;) {
    signal?.throwIfAborted();
    try {
      found ??= await lease.read();
      const own = lease.ownEtag(found);
      if (found.values.length > 0 && !own) {
        lease.checkExpires(found);
        if (performance.now() >= end) throw new Locked(`another client holds the lock ${key.name}`);
        found = await lease.nextAfter(found, end);
        continue;
      }
      // If a create has worked unnoticed, a renewal gives the lease a known start.
      const sentAt = performance.now();
      found = null;
      const etag = await (own ? lease.prolong(own) : lease.create());
      if (etag && performance.now() < sentAt + lease.ttlMs * RENEW_AT) {
        lease.giveUpAt = Infinity;
        return new Lock(lease, etag, sentAt);
      }
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      if (Reflect.get(error, "outcomeUnknown") === true) {
        // To give up now could leave the lock taken by nobody.
        const settledAt = Math.min(performance.now(), end) + key.timeout;
        lease.giveUpAt = Math.max(lease.giveUpAt, settledAt);
      }
      if (performance.now() + PAUSE_MS >= lease.giveUpAt && !mayFailOver) throw error;
      mayFailOver = false;
      found = null;
      await pause();
    }
  }
}

/** The key of a lock, for one holder. A random id tells its value from all others. */
class Lease {
  giveUpAt = Infinity;
  #ttl;
  #value;
  #requestMs;

  /**
   * @param {Key} key
   * @param {number} ttl
   * @param {string} owner
   */
  constructor(key, ttl, owner) {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    const id = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
    this.key = key;
    this.ttlMs = ttl * 1000;
    this.#ttl = ttl;
    this.#value = { lock: id, owner };
    this.#requestMs = Math.min(this.ttlMs * REQUEST_TIME, key.timeout);
  }

  async create() {
    const etag = await this.key.create(this.#value, this.#ttl, this.#deadline());
    if (etag === "") throw notLinearizable("the response");
    return etag;
  }

  /** @param {string} etag */
  prolong(etag) {
    return this.key.prolong(etag, this.#ttl, this.#deadline());
  }

  read() {
    return this.key.read(this.#deadline());
  }

  /**
   * Waits a while for its turn, and returns what the key holds then.
   * @param {Found} found
   * @param {number} end
   */
  async nextAfter(found, end) {
    const timeout = this.#timeFrom(performance.now() + this.key.timeout);
    return (await this.key.poll(found.context, end, timeout)) ?? found;
  }

  /** @param {Found} found */
  ownEtag({ values, etag }) {
    return Object(values[0]).lock === this.#value.lock ? etag : undefined;
  }

  /** @param {Found} found */
  checkExpires({ etag, expiresAt }) {
    if (!etag) throw notLinearizable(this.key.name);
    if (expiresAt) return;
    const cause = `${this.key.name} has a value that never expires: delete it, or lock another key`;
    throw new Refused(cause, { status: 400, kind: "not-a-lock" });
  }

  /**
   * Deletes the key if it has this holder's value. False: that was gone already.
   * @param {string | undefined} etag
   */
  async remove(etag) {
    const giveUpAt = performance.now() + Math.min(this.key.timeout, this.ttlMs);
    let mayHaveDeleted = false;
    while (etag && performance.now() < giveUpAt) {
      try {
        if (await this.key.remove(etag, this.#deadline())) return true;
        etag = this.ownEtag(await this.read());
      } catch (error) {
        if (error instanceof Refused) break;
        if (!(error instanceof Unavailable)) throw error;
        mayHaveDeleted ||= Reflect.get(error, "outcomeUnknown") === true;
        await pause();
      }
    }
    return Boolean(etag) || mayHaveDeleted;
  }

  #deadline() {
    return performance.now() + this.#timeFrom(performance.now());
  }

  /** @param {number} start */
  #timeFrom(start) {
    return Math.min(this.#requestMs, Math.max(this.giveUpAt - start, REQUEST_MIN_MS));
  }
}

/** @param {string} what */
function notLinearizable(what) {
  const message = `a lock needs a linearizable bucket, but ${what} has no ETag`;
  return new Refused(message, { status: 501, kind: "no-conditions" });
}

function pause() {
  return new Promise((wake) => setTimeout(wake, PAUSE_MS));
}
