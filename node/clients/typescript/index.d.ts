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
  bucket(name: string): Bucket;
}

export interface StoreOptions {
  /** An access token. */
  token?: string;
  /** Time for each call, in milliseconds. It is 10,000 if not set. */
  timeout?: number;
}

/** The keys of one bucket. Each call may fail with a {@link StarlingError}. */
export class Bucket {
  private constructor();

  /**
   * Changes a value and returns the new one.
   *
   * `change` gets the present value and returns another. It runs once. If the answer to the write
   * is lost, the same write is repeated, and `merge` makes one value of the two. It also merges
   * what others write at the same time.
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

  /** Returns the value of a key. Without `merge`, several values are a {@link Conflict}. */
  get(key: string): Promise<Entry<any>>;
  get<Seen>(key: string, merge: Merge<Seen>): Promise<Entry<Seen>>;

  /**
   * Writes any JSON. It replaces what was read with `context`, or everything if that is `*`.
   * Without one it stands beside other values. Returns a context for the next write.
   */
  put(key: string, value: unknown, options?: { context?: string; ttl?: number }): Promise<string>;

  /** Deletes what was read with `context`, or without one what is there. */
  delete(key: string, options?: { context?: string }): Promise<void>;

  /**
   * Returns the keys that begin with `prefix`, in order. It must hold a whole tag, such as
   * `{ada}/`.
   *
   * A key fails if `merge` cannot read it, or with a {@link Conflict} if it has several values and
   * there is no merge. The listing goes on: see {@link ListOptions.onError}.
   */
  list(prefix: string, merge?: undefined, options?: ListOptions): AsyncGenerator<Entry<any>, void>;
  list<Seen>(
    prefix: string,
    merge: Merge<Seen>,
    options?: ListOptions,
  ): AsyncGenerator<Entry<Seen>, void>;
}

export interface ListOptions {
  /** Gets each key that fails. Without it, the first error is thrown after the last key. */
  onError?: (key: string, error: unknown) => unknown;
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

/** Too few nodes answered in time. */
export class Unavailable extends StarlingError {
  /**
   * True if a write may have taken effect, or may still do so: read the key before you do it again.
   * False: it never will.
   */
  outcomeUnknown: boolean;
}
