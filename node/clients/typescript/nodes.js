// Sends a request to one node after the other, until one answers it.
//
// A client stays with one node as long as that answers. A node that does not answer rests: the
// others are asked first. Some writes must not be repeated. They go to another node only if the
// last one has surely written nothing.

import { Refused, Unavailable } from "./errors.js";
import { parse } from "./json.js";

/** Time for which a node is asked last, after it did not answer or could not do it. */
const REST_MS = 10_000;

/** Time until the nodes are asked again if none could do it. The store says so in `Retry-After`. */
const PAUSE_MS = 1_000;

/** A request that may be repeated leaves time for so many nodes. */
const ATTEMPTS = 3;

/** Longest time that a node allows for a request. */
const TIMEOUT_MAX_MS = 60_000;

/** Errors of Node after which nothing was sent. Browsers do not say what went wrong. */
const NOT_CONNECTED =
  /^(ECONNREFUSED|EHOSTUNREACH|ENETUNREACH|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$|CERT/;

export class Nodes {
  #nodes;
  #headers;

  constructor(urls, token) {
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
    // In random order, so that clients spread over the nodes.
    const nodes = urls.map((url) => ({
      url: new URL(url).origin,
      restsUntil: 0,
      at: Math.random(),
    }));
    this.#nodes = nodes.sort((one, other) => one.at - other.at);
  }

  /**
   * Returns the first answer. `timeout` is the time for the whole call of the application, and
   * `deadline` its end.
   */
  async ask(request, timeout, deadline) {
    const attempt = request.mayRepeat ? timeout / ATTEMPTS : timeout;
    let reason = "no time was left";
    let outcomeUnknown = false;
    for await (const node of this.#inTurn(deadline)) {
      try {
        return await this.#askOne(node, request, Math.min(deadline - performance.now(), attempt));
      } catch (error) {
        if (error instanceof Refused && outcomeUnknown) {
          throw new Unavailable(error.message, { outcomeUnknown });
        }
        if (!(error instanceof Unavailable)) throw error;
        node.restsUntil = performance.now() + REST_MS;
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
  async *#inTurn(deadline) {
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

  /** Sends a request to one node, once. */
  async #askOne(node, { method, path, query, context, value, expiresAt }, timeout) {
    const isWrite = method !== "GET";
    // The node gives up a little earlier, so that it can say why.
    const timeoutMs = Math.min(Math.max(Math.floor(timeout * 0.9), 1), TIMEOUT_MAX_MS);
    const target = `${node.url}${path}?${new URLSearchParams({ ...query, timeout_ms: timeoutMs })}`;
    const headers = { ...this.#headers };
    if (context) headers["Causal-Context"] = context;
    if (expiresAt) headers["Expires-At"] = expiresAt;
    let response;
    let answer;
    try {
      const signal = AbortSignal.timeout(Math.max(Math.ceil(timeout), 1));
      response = await fetch(target, { method, headers, body: value, signal });
      // This fails for the page of a proxy, which is no JSON.
      answer = parse(await response.text());
    } catch (error) {
      const outcomeUnknown = isWrite && !NOT_CONNECTED.test(error.cause?.code);
      const message = `${node.url}: ${error.cause?.message || error.message}`;
      throw new Unavailable(message, { outcomeUnknown });
    }
    const { status } = response;
    const problem = status >= 400 ? answer : {};
    if (status === 200 || status === 300 || problem.type === "no-such-key") {
      return {
        status,
        context: response.headers.get("Causal-Context") ?? "",
        expiresAt: response.headers.get("Expires-At"),
        isLww: response.headers.get("Conflict-Policy") === "lww",
        body: answer,
      };
    }
    const message = problem.detail ?? `${node.url} answers with HTTP status ${status}`;
    if (status < 500 && status !== 408 && status !== 429) {
      throw new Refused(message, { status, kind: problem.type ?? "" });
    }
    // Only a proxy leaves out the type, and it does not know the outcome.
    const outcomeUnknown = isWrite && (problem.outcome === "unknown" || !problem.type);
    throw new Unavailable(message, { outcomeUnknown });
  }
}
