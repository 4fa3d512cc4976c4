/** Client of a Starling cluster, for browsers and Node. It needs only `fetch`. */

export * as merges from "./merges.js";
import type { Merge } from "./merges.js";

/** A cluster. */
export class Store {
  /**
   * `nodes` are addresses such as `https://10.0.0.1:8001`. In a browser it is the page's own:
   * `location.origin`.
   */
  constructor(nodes: string[], options?: StoreOptions);

  /** Returns a bucket. Buckets need not be created. */
  bucket(name: string, quorum?: Quorum): Bucket;

  /**
   * Runs any number of operations, in no order. It is not a transaction.
   *
   * Returns one result for each: an entry for a `get`, a context for a `put` or `delete`, or the
   * error that the single call would throw. Check them all: it throws only for a value that is no
   * JSON or a wrong field, and then nothing was sent.
   */
  batch<Each extends Operation>(
    operations: Iterable<Each>,
    quorum?: Quorum,
  ): Promise<((Each extends { get: unknown } ? Entry<any> : string) | Error)[]>;
}

/** An operation of a batch. The fields are the arguments of the single calls of {@link Bucket}. */
export type Operation =
  | { get: { bucket: string; key: string; merge?: Merge<any>; after?: string } }
  | { put: { bucket: string; key: string; value: unknown; context?: string; ttl?: number } }
  | { delete: { bucket: string; key: string; context?: string } };

/** How many replicas must respond. What is not set has the default of the node. */
export interface Quorum {
  /** To a read. */
  r?: Level;
  /** To a write. */
  w?: Level;
  /** If true, fallback nodes count too. */
  sloppy?: boolean;
}

export type Level = number | "one" | "quorum" | "local" | "all" | "each" | "global";

export interface StoreOptions {
  /** An access token. */
  token?: string;
  /** Time for each call, in milliseconds. It is 10,000 if not set. */
  timeout?: number;
}

/**
 * The keys of one bucket. Each call may fail with a {@link StarlingError}. An argument in the wrong
 * place, or an unknown option, is a `TypeError`.
 */
export class Bucket {
  private constructor();

  /**
   * Changes a value and returns the new one.
   *
   * `change` gets the present value and returns another. It runs once. If the answer to the write
   * is lost, the same write is repeated, and `merge` makes one value of the two. It also merges
   * what others write at the same time. Only in a linearizable bucket can it run again: on the new
   * state, if what it has read may have been deleted or replaced meanwhile.
   *
   * With `ttl` the key lives for so many seconds. Without, it keeps its expiry. A last-write-wins
   * bucket is {@link Refused}: it drops concurrent writes before they can be merged.
   */
  update<Seen>(
    key: string,
    change: (value: Seen) => Seen | Promise<Seen>,
    merge: Merge<Seen>,
    options?: { ttl?: number },
  ): Promise<Seen>;

  /**
   * Changes a value in a linearizable bucket, and returns the new one. `change` gets `undefined`
   * for a missing key, and runs again whenever another client wrote first. It may throw to write
   * nothing.
   */
  update<Value>(
    key: string,
    change: (value: Value | undefined) => Value | Promise<Value>,
    merge?: undefined,
    options?: { ttl?: number },
  ): Promise<Value>;

  /** Writes a key of a linearizable bucket if it has no value. Returns the ETag, or else null. */
  create(key: string, value: unknown, options?: { ttl?: number }): Promise<string | null>;

  /**
   * Replaces the value with `etag` in a linearizable bucket. Returns the new ETag, or null if the
   * key has another value or none.
   */
  compareAndSet(
    key: string,
    etag: string,
    value: unknown,
    options?: { ttl?: number },
  ): Promise<string | null>;

  /**
   * Lets the value with `etag` in a linearizable bucket expire `ttl` seconds from now. Returns the
   * new ETag, or null if the key has another value or none.
   */
  compareAndProlong(key: string, etag: string, ttl: number): Promise<string | null>;

  /** Deletes the value with `etag` in a linearizable bucket. False if it has another or none. */
  compareAndDelete(key: string, etag: string): Promise<boolean>;

  /**
   * Acquires a lock in a linearizable bucket. It renews itself until it is released.
   *
   * It waits, also through outages. When `wait` is over it throws {@link Locked} or
   * {@link Unavailable}.
   */
  lock(key: string, options?: LockOptions): Promise<Lock>;

  /**
   * Returns the value of a key. Without `merge`, several values are a {@link Conflict}. With the
   * context of an earlier call in `after`, the value is at least as new.
   */
  get(key: string, merge?: undefined, options?: { after?: string }): Promise<Entry<any>>;
  get<Seen>(key: string, merge: Merge<Seen>, options?: { after?: string }): Promise<Entry<Seen>>;

  /**
   * Waits for a write that the context `after` does not cover, and returns what `get` would. Throws
   * {@link NotFound} once the value is deleted or has expired.
   *
   * Without `after` it waits until the key has a value. Returns null if nothing happens in time.
   */
  watch(key: string, merge?: undefined, options?: WatchOptions): Promise<Entry<any> | null>;
  watch<Seen>(key: string, merge: Merge<Seen>, options?: WatchOptions): Promise<Entry<Seen> | null>;

  /**
   * Yields the state of a key now and after each change, forever: an entry, or null if it has no
   * value. It outlasts outages. {@link Refused} ends it.
   */
  follow(
    key: string,
    merge?: undefined,
    options?: FollowOptions,
  ): AsyncGenerator<Entry<any> | null, never>;
  follow<Seen>(
    key: string,
    merge: Merge<Seen>,
    options?: FollowOptions,
  ): AsyncGenerator<Entry<Seen> | null, never>;

  /**
   * Writes any JSON. It replaces what was read with `context`, or everything if that is `*`.
   * Without one it stands beside other values. Returns a context for the next write.
   *
   * The value expires at `expiresAt`, or else after `ttl` seconds, or else never.
   */
  put(
    key: string,
    value: unknown,
    options?: { context?: string; ttl?: number; expiresAt?: Date },
  ): Promise<string>;

  /**
   * Lets a value expire `ttl` seconds from now, without sending it. Returns a context.
   *
   * Throws {@link NotFound} if it is gone. It is {@link Refused} with status 409 if the key has
   * siblings, or another value than the one that was read with `context`. Without a context it
   * prolongs whatever is there, so renew a lease with `compareAndProlong`.
   */
  prolong(key: string, ttl: number, options?: { context?: string }): Promise<string>;

  /** Deletes what was read with `context`, or without one what is there. */
  delete(key: string, options?: { context?: string }): Promise<void>;

  /**
   * Returns the keys that begin with `prefix`, or the whole bucket. They come in order if the
   * prefix holds a whole tag, such as `{ada}/`.
   *
   * A key fails if `merge` cannot read it, or with a {@link Conflict} if it has several values and
   * there is no merge. The listing goes on: see {@link ListOptions.onError}.
   */
  list(prefix?: string, merge?: undefined, options?: ListOptions): AsyncGenerator<Entry<any>, void>;
  list<Seen>(
    prefix: string,
    merge: Merge<Seen>,
    options?: ListOptions,
  ): AsyncGenerator<Entry<Seen>, void>;
}

export interface ListOptions {
  /** Gets each key that fails. Without it, the first error is thrown after the last key. */
  onError?: (key: string, error: unknown) => unknown;
  /** Lists in descending order. It needs a prefix. */
  reverse?: boolean;
  /** Begins after this key. It needs a prefix. */
  startAfter?: string;
  /** Keys that one request fetches: 100 if not set, and at most 1,000. */
  pageSize?: number;
}

export interface WatchOptions {
  /** The context of what you have seen. */
  after?: string;
  /** Longest wait, in milliseconds. It is 30,000 if not set, and may be `Infinity`. */
  wait?: number;
  /** Ends the wait: `watch` throws its reason. */
  signal?: AbortSignal;
}

export interface FollowOptions {
  /** The context of what you have seen. With it, the first state is that after the next change. */
  after?: string;
  /**
   * Gets each {@link Unavailable}. It also gets a {@link Conflict} or an error of the merge, which
   * is thrown without it.
   */
  onError?: (error: unknown) => unknown;
  /** Ends it: `follow` throws its reason. */
  signal?: AbortSignal;
}

export interface LockOptions {
  /** Seconds after which the lock is free if this process dies. It is 30 if not set. */
  ttl?: number;
  /** Longest wait, in milliseconds. It is `Infinity` if not set. */
  wait?: number;
  /** Is stored with the lock, for people who read the key. */
  owner?: string;
  /** Ends the wait: `lock` throws its reason. It does not release a lock. */
  signal?: AbortSignal;
}

/** A lock that this process has acquired. Its timers keep Node running until it is released. */
export class Lock {
  private constructor();
  /** The fencing token. It is above that of every earlier holder, and never changes. */
  readonly token: bigint;
  /** Aborts with {@link LockLost} when the lock is lost, before another client can acquire it. */
  readonly signal: AbortSignal;
  /** True until it is lost or released. It reads the clock, so it is right just after a pause. */
  readonly held: boolean;
  /** Throws {@link LockLost} unless the lock is held. */
  check(): void;
  /**
   * Releases the lock. True if it was held until now. If the store is unavailable, the lease is
   * left to expire.
   */
  release(): Promise<boolean>;
}

/**
 * A number that a `number` would change, such as `0.1234567890123456789` or `1e400`. It is written
 * with all its digits. Integers beyond `Number.MAX_SAFE_INTEGER` are read as `bigint` instead.
 */
export class JsonNumber {
  constructor(text: string);
  /** The number as it is stored. */
  readonly text: string;
  /** Returns the nearest `number`. */
  valueOf(): number;
}

/** A key with its value. */
export interface Entry<Seen> {
  key: string;
  value: Seen;
  /** Stands for what was read. A `put` or `delete` with it replaces exactly that. */
  context: string;
  /** When the value expires, if it does. Merged siblings have the latest expiry. */
  expiresAt?: Date;
  /** In a linearizable bucket: digits that rise with each write, for `compareAndSet`. */
  etag?: string;
}

/** Any error of this client. */
export class StarlingError extends Error {}

/** The key has no value. */
export class NotFound extends StarlingError {
  /** A `delete` with this context removes nothing that was written after the read. */
  context: string;
}

/** The key has several values, and the caller gave no merge. */
export class Conflict extends StarlingError {
  /** All of them. */
  values: any[];
  /** A `put` with this context replaces them. */
  context: string;
}

/**
 * The store does not accept the request, such as one without the right token. Nothing was written.
 * The message is the store's own, and says what to do.
 */
export class Refused extends StarlingError {
  /** HTTP status. */
  status: number;
  /** What is wrong in one word, such as `no-right`. */
  kind: string;
}

/** Another client held the lock until the time to wait was over. */
export class Locked extends StarlingError {}

/** The lock is no longer held. Another client may have it. */
export class LockLost extends StarlingError {}

/** Too few nodes answered in time. */
export class Unavailable extends StarlingError {
  /**
   * True if a write may have taken effect, or may still do so: read the key before you do it again.
   * False: it never will.
   */
  outcomeUnknown: boolean;
}
