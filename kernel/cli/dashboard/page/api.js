// Calls to the server of `sampan dashboard`, and the types of their results.

/** @typedef {{resource: string, kind: string, group: string, namespaced: boolean}} Kind */
/** @typedef {{name: string, namespace: string, kinds: Kind[]}} Context */
/** @typedef {{level: "wrong" | "waiting" | "past", reason: string, message: string, since: string}} Problem */
/** @typedef {{apiVersion?: string, kind: string, name: string, namespace?: string, uid?: string}} Reference */
/** @typedef {{slot: string, world: string, mode: string, version: string, switching: boolean, onNodes: boolean}} Plugin */
/**
 * @typedef {object} Row
 * @property {string} uid
 * @property {string} namespace
 * @property {string} name
 * @property {number} revision
 * @property {string[]} cells
 * @property {Problem | null} problem
 * @property {Reference} [about] The object of an event.
 * @property {Plugin} [plugin]
 * @property {string} [dormantOn] The node of a dormant pod whose container runs.
 */
/** @typedef {{resource: string, namespace?: string, labels?: string, fields?: string}} WatchSource */
/** @typedef {{source: WatchSource, columns: string[], rows: Map<string, Row>, synced: boolean, error: string}} List */
/** @typedef {{source: number, columns?: string[], rows?: Row[], deleted?: string, synced?: boolean, error?: string}} Change */
/** @typedef {{outage: string | null}} Heartbeat The reason why the cluster does not answer. */

/** Least time between two updates of a view, and the delay before a stream is opened again. Milliseconds. */
const UPDATE_INTERVAL = 250;
export const RETRY_DELAY = 2000;

/** Views count ages from the clock, so they are also updated after this time without a change. Milliseconds. */
const AGE_INTERVAL = 5000;

/** The server repeats its reports each second, so a view without one for this long is outdated. Milliseconds. */
const REPORT_TIMEOUT = 10000;

/** Moves the token from the printed URL into the storage of this origin, where other tabs find it. */
export function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token === null) return;
  localStorage.setItem("token", token);
  history.replaceState(null, "", "/");
}

/** @param {unknown} error */
export const words = (error) => (error instanceof Error ? error.message : String(error));

/** @param {unknown} error */
export const isNotFound = (error) => error instanceof Error && error.cause === 404;

/**
 * Resolves after a time, or never if the signal ends the wait.
 * @param {number} millis
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function sleep(millis, signal) {
  return new Promise((resolve) => setTimeout(() => signal.aborted || resolve(), millis));
}

/**
 * Returns a function that calls `show` soon, and once for all calls until then.
 * @param {AbortSignal} signal
 * @param {() => void} show
 */
export function throttled(signal, show) {
  let isDue = false;
  let shownAt = 0;
  return async () => {
    if (isDue) return;
    isDue = true;
    await sleep(shownAt + UPDATE_INTERVAL - performance.now(), signal);
    isDue = false;
    show();
    shownAt = performance.now();
  };
}

/**
 * Runs a task while the tab is visible, and anew each time it is shown. A browser opens only six connections to a server, which
 * the streams of hidden tabs would take.
 * @param {AbortSignal} signal
 * @param {(signal: AbortSignal) => Promise<void>} task
 */
function whileVisible(signal, task) {
  let current = new AbortController();
  const restart = () => {
    current.abort();
    current = new AbortController();
    if (!document.hidden) void task(AbortSignal.any([signal, current.signal]));
  };
  document.addEventListener("visibilitychange", restart, { signal });
  restart();
}

/** The calls of one view to one context. They end with the signal. */
export class Client {
  /**
   * @param {string} context Empty stands for the server's first one.
   * @param {AbortSignal} signal
   */
  constructor(context, signal) {
    this.context = context;
    this.signal = signal;
  }

  /**
   * Returns a client whose calls also end with this signal.
   * @param {AbortSignal} signal
   */
  until(signal) {
    return new Client(this.context, AbortSignal.any([this.signal, signal]));
  }

  /**
   * @param {string} call
   * @param {object} args
   * @param {AbortSignal | null} signal
   */
  async #post(call, args, signal) {
    const headers = { authorization: `Bearer ${localStorage.getItem("token")}` };
    const body = JSON.stringify({ context: this.context, call, ...args });
    const response = await fetch("/api", { method: "POST", headers, body, signal }).catch(() => {
      throw new Error("`sampan dashboard` does not answer. Does it still run?");
    });
    if (!response.ok) throw new Error((await response.json()).error, { cause: response.status });
    return response;
  }

  /**
   * @template T
   * @param {string} call
   * @param {object} [args]
   * @returns {Promise<T>}
   */
  async read(call, args = {}) {
    return (await this.#post(call, args, this.signal)).json();
  }

  /**
   * Makes a change, which goes on if the user leaves the view. Most return the message for the user.
   * @template [T=string]
   * @param {string} call
   * @param {object} args
   * @returns {Promise<T>}
   */
  async change(call, args) {
    return (await this.#post(call, args, null)).json();
  }

  /**
   * Repeats a call, with a delay after each result.
   * @template T
   * @param {string} call
   * @param {object} args
   * @param {number} millis
   * @param {(result: T) => void} show
   * @param {(error: string) => void} fail
   */
  poll(call, args, millis, show, fail) {
    whileVisible(this.signal, async (signal) => {
      for (;;) {
        /** @type {Promise<T>} */
        const result = this.read(call, args);
        await result.then(show, (error) => signal.aborted || fail(words(error)));
        await sleep(millis, signal);
      }
    });
  }

  /**
   * Yields the lines of JSON of a stream as they arrive.
   * @param {string} call
   * @param {object} args
   * @param {AbortSignal} signal
   */
  async *lines(call, args, signal) {
    const { body } = await this.#post(call, args, signal);
    const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
      const lines = (rest + chunk.value).split("\n");
      rest = lines.pop() ?? "";
      yield lines.map((line) => JSON.parse(line));
    }
  }

  /**
   * Keeps a list for each source up to date, and calls `show` after changes.
   * @param {WatchSource[]} sources
   * @param {(lists: List[]) => void} show
   */
  watch(sources, show) {
    /** @type {List[]} */
    const lists = sources.map((source) => ({ source, columns: [], rows: new Map(), synced: false, error: "" }));
    let outage = "";
    const changed = throttled(this.signal, () => show(outage ? lists.map((list) => ({ ...list, error: outage })) : lists));
    whileVisible(this.signal, async (signal) => {
      for (;;) await sleep(AGE_INTERVAL, signal).then(changed);
    });
    const take = (/** @type {(Change | Heartbeat)[]} */ changes) => {
      for (const change of changes) {
        if ("outage" in change) outage = change.outage ?? "";
        else apply(lists, change);
      }
      void changed();
    };
    this.follow("watch", { sources }, take, (error) => {
      for (const list of lists) list.error = error;
      void changed();
    });
  }

  /**
   * As `follow`, for a stream of reports, which has also failed if it falls silent.
   * @template T
   * @param {string} call
   * @param {object} args
   * @param {(report: T) => void} take
   * @param {(error: string) => void} fail
   */
  reports(call, args, take, fail) {
    let timer = 0;
    const renew = (/** @type {T[]} */ reports) => {
      clearTimeout(timer);
      timer = setTimeout(() => this.signal.aborted || fail("`sampan dashboard` has sent no current report."), REPORT_TIMEOUT);
      reports.forEach(take);
    };
    this.follow(call, args, renew, fail);
  }

  /**
   * Passes on the lines of JSON of a stream as they arrive, and opens the stream again after an error.
   * @template T
   * @param {string} call
   * @param {object} args
   * @param {(lines: T[]) => void} take
   * @param {(error: string) => void} fail
   * @param {() => void} [begin] Called each time before the stream is opened.
   */
  follow(call, args, take, fail, begin) {
    whileVisible(this.signal, async (signal) => {
      for (;;) {
        try {
          begin?.();
          for await (const lines of this.lines(call, args, signal)) take(lines);
          // The server ends a watch when all its sources are refused.
          return;
        } catch (error) {
          if (signal.aborted) return;
          fail(words(error));
        }
        await sleep(RETRY_DELAY, signal);
      }
    });
  }
}

/**
 * @param {List[]} lists
 * @param {Change} change
 */
function apply(lists, change) {
  const list = lists[change.source];
  if (change.columns) Object.assign(list, { columns: change.columns, rows: new Map(), synced: false, error: "" });
  for (const row of change.rows ?? []) list.rows.set(row.uid, row);
  if (change.deleted) list.rows.delete(change.deleted);
  if (change.synced) list.synced = true;
  if (change.error) list.error = change.error;
}
