// Lines for `sampan plugin logs`, and the report of exceptions.
import { log } from "sampan:controller/logging@0.2.0";

export { log };

/** The error of a function that returns a `result`. */
export class Refusal extends Error {
  /** @param {string} reason */
  constructor(reason) {
    super(reason);
    this.payload = reason;
  }
}

/**
 * Makes the functions of an interface log their exceptions. The server reports that line as the cause of the failure.
 * @template {object} T
 * @param {T} exported
 * @returns {T}
 */
export function logExceptions(exported) {
  const entries = Object.entries(exported).map(([name, original]) => {
    /** @param {unknown[]} parameters */
    const call = (...parameters) => {
      try {
        return original.apply(exported, parameters);
      } catch (thrown) {
        if (thrown instanceof Refusal) throw thrown;
        const error = thrown instanceof Error ? thrown : new Error(String(thrown));
        // The numbers of lines are those of the bundle.
        const functions = error.stack?.match(/^[^@\n]+(?=@)/gm) ?? [];
        log("error", `${error} (in ${functions.slice(0, 5).join(", ")})`);
        throw error;
      }
    };
    return [name, call];
  });
  return Object.fromEntries(entries);
}
