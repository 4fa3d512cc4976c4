// Sends a request to one node after the other, until one answers it.
//
// A client stays with one node as long as that answers. A node that does not answer rests: the
// others are asked first. Some writes must not be repeated. They go to another node only if the
// last one has surely written nothing.

import { wrongType } from "./arguments.js";
import { Refused, Unavailable } from "./errors.js";
import { parse } from "./json.js";
import { exchangeOnce } from "./transport.js";

/** Time for which a node is asked last, after it did not answer or could not do it. */
const REST_MS = 10_000;

/** Time until the nodes are asked again if none could do it. The store says so in `Retry-After`. */
const PAUSE_MS = 1_000;

/** A request that may be repeated leaves time for so many nodes. */
const ATTEMPTS = 3;

/** Longest time that a node allows for a request. */
const TIMEOUT_MAX_MS = 60_000;

/** Shortest long poll. A node needs a moment to look at a replica. */
export const WAIT_MIN_MS = 100;

/** Errors of Node after which nothing was sent. Browsers do not say what went wrong. */
const NOT_CONNECTED =
  /^(ECONNREFUSED|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$|CERT/;

/** Hosts as `URL` writes them. */
const LOOPBACK = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/;

/**
 * Refuses to send a token to another machine without TLS, unless the user has declared that.
 *
 * @param {string} origin
 */
function checkPlaintext(origin) {
  const { protocol, hostname } = new URL(origin);
  const isDeclared = globalThis.process?.env?.STARLING_SECURITY__TLS === "none";
  if (protocol === "https:" || LOOPBACK.test(hostname) || isDeclared) return;
  throw new TypeError(
    `${origin} would get the token in plaintext: use https://. ` +
      "If the cluster has no TLS, set STARLING_SECURITY__TLS=none",
  );
}

export class Nodes {
  #nodes;
  #headers;

  constructor(urls, token) {
    if (!Array.isArray(urls)) throw wrongType("nodes", urls, "an array of addresses");
    if (urls.length === 0) {
      throw new TypeError("a store needs the address of a node, such as http://10.0.0.1:8001");
    }
    if (urls.some((url) => String(url).includes("starling_access_"))) {
      throw new TypeError("an address holds an access token: pass it as the option `token`");
    }
    // Checked here, since the error of `fetch` would print it.
    const bearer = String(token || "").trim();
    if (/[^ -~]/.test(bearer)) {
      throw new TypeError("the token has a line break or another invalid character: copy it again");
    }
    this.#headers = bearer ? { Authorization: `Bearer ${bearer}` } : {};
    this.areSeveral = urls.length > 1;
    // In random order, so that clients spread over the nodes.
    const nodes = urls.map((url) => ({
      url: originOf(url),
      restsUntil: 0,
      at: Math.random(),
    }));
    if (bearer) for (const { url } of nodes) checkPlaintext(url);
    this.#nodes = nodes.sort((one, other) => one.at - other.at);
  }

  /**
   * Returns the first answer. `timeout` is the time for the whole call of the application, and
   * `deadline` its end.
   */
  async ask(request, timeout, deadline) {
    let reason = "no time was left";
    let outcomeUnknown = false;
    for await (const node of this.inTurn(deadline)) {
      try {
        return await this.askOne(node, request, attemptTime(request, timeout, deadline));
      } catch (error) {
        if (error instanceof Refused && outcomeUnknown) {
          throw new Unavailable(error.message, { outcomeUnknown });
        }
        if (!(error instanceof Unavailable)) throw error;
        this.rest(node);
        reason = error.message;
        outcomeUnknown ||= error.outcomeUnknown;
        if (outcomeUnknown && !request.mayRepeat) throw error;
      }
    }
    throw new Unavailable(`the store did not answer in time: ${reason}`, { outcomeUnknown });
  }

  /**
   * Yields the nodes until the deadline: first those that do not rest. Then it pauses, and begins
   * again.
   */
  async *inTurn(deadline) {
    for (;;) {
      const now = performance.now();
      const rest = (node) => Math.max(node.restsUntil, now);
      for (const node of this.#nodes.toSorted((one, other) => rest(one) - rest(other))) {
        if (performance.now() >= deadline) return;
        yield node;
      }
      // Timers may end a moment early, and a request needs some time.
      const pause = Math.min(PAUSE_MS, deadline - performance.now()) + 2;
      await new Promise((wake) => setTimeout(wake, pause));
    }
  }

  /** Lets other nodes be asked first for a while. */
  rest(node) {
    node.restsUntil = performance.now() + REST_MS;
  }

  /**
   * Sends a request to one node, once. With `waitUntil`, a time of `performance.now`, it is a long
   * poll, and adds its wait to `timeout`.
   */
  async askOne(node, request, timeout) {
    const { method, path, query, context, value, expiresAt, waitUntil, signal } = request;
    signal?.throwIfAborted();
    const isWrite = method !== "GET";
    const began = performance.now();
    const wait = waitUntil === undefined ? 0 : Math.ceil(Math.max(waitUntil - began, WAIT_MIN_MS));
    // The node gives up a little earlier, so that it can say why.
    const timeoutMs = Math.min(Math.max(Math.floor(timeout * 0.9), 1), TIMEOUT_MAX_MS);
    const search = searchOf({ ...query, timeout_ms: timeoutMs });
    if (wait) search.set("wait", `${wait}ms`);
    const headers = { ...this.#headers, ...request.condition };
    if (context) headers["Causal-Context"] = context;
    if (expiresAt) headers["Expires-At"] = expiresAt;
    const controller = new AbortController();
    const abort = () => controller.abort(new Error("no response in time"));
    const timer = setTimeout(abort, Math.max(Math.ceil(timeout), 1) + wait);
    signal?.addEventListener("abort", abort);
    let response;
    let answer;
    try {
      const message = { method, headers, body: value, signal: controller.signal };
      response = await exchangeOnce(node.url, path, search, message);
      answer = response.status === 304 ? null : parse(response.text);
    } catch (error) {
      signal?.throwIfAborted();
      if (response) throw errorOfPage(node.url, response.status, isWrite);
      const outcomeUnknown = isWrite && !wasNotSent(error.cause ?? error);
      const message = `${node.url}: ${error.cause?.message || error.message}`;
      throw new Unavailable(message, { outcomeUnknown });
    } finally {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    }
    const { status } = response;
    const detail = `${node.url} answers with HTTP status ${status}`;
    const failure = errorOf(status, { detail, ...(status >= 400 && answer) }, isWrite);
    if (failure) throw failure;
    if (hasNoNews(request, status) && performance.now() - began < wait / 2) {
      // A node that stops ends its long polls at once. Asking it again would spin.
      throw new Unavailable(`${node.url} ended the wait early`, { outcomeUnknown: false });
    }
    return {
      status,
      context: response.header("Causal-Context") ?? "",
      expiresAt: response.header("Expires-At"),
      isLww: response.header("Conflict-Policy") === "lww",
      isLinearizable: response.header("Conflict-Policy") === "linearizable",
      etag: response.header("ETag")?.replace(/^W\/|"/g, ""),
      body: answer,
    };
  }
}

/** Returns the time that one node gets for a request. */
export function attemptTime(request, timeout, deadline) {
  return Math.min(deadline - performance.now(), request.mayRepeat ? timeout / ATTEMPTS : timeout);
}

/** Returns the error that a status means, or null. A key without a value is none. */
export function errorOf(status, problem, isWrite) {
  if ([200, 300, 304].includes(status) || problem.type === "no-such-key") return null;
  if ((status < 500 && status !== 408 && status !== 429) || problem.type === "no-conditions") {
    return new Refused(problem.detail, { status, kind: problem.type ?? "" });
  }
  // Only a proxy leaves out the type, and it does not know the outcome.
  const outcomeUnknown = isWrite && (problem.outcome === "unknown" || !problem.type);
  return new Unavailable(problem.detail, { outcomeUnknown });
}

/** Returns the error for a response that is no JSON, and so comes from no node. */
function errorOfPage(url, status, isWrite) {
  const text = `${url} answers with HTTP status ${status} and no JSON, as the page of a proxy does`;
  // The proxy has no route or no room at the moment, and has not passed the request on.
  if (status === 404 || status === 429) return new Unavailable(text, { outcomeUnknown: false });
  if (status >= 400 && status < 500 && status !== 408) {
    return new Refused(text, { status, kind: "proxy-error" });
  }
  return new Unavailable(text, { outcomeUnknown: isWrite });
}

/** True if a long poll has ended without what it waits for. */
export function hasNoNews(request, status) {
  return status === (request.query?.after ? 304 : 404);
}

/** True if no connection came about. One that is open can fail with `EHOSTUNREACH` too. */
function wasNotSent({ code, syscall }) {
  return NOT_CONNECTED.test(code) && syscall !== "read" && syscall !== "write";
}

function originOf(url) {
  if (/^\s*https?:/i.test(url) && URL.canParse?.(url) !== false) return new URL(url).origin;
  throw new TypeError(`"${url}" is no address of a node: write it as http://10.0.0.1:8001`);
}

/** Returns the parameters that are set. */
function searchOf(parameters) {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given);
}
