// The decisions of the plugin `policy-name`.

export const SUMMARY = "Converts spec.size of v1 to spec.replicas of v2.";

/** @type {typeof import("sampan:conversion/policy@0.1.0")} */
export const decisions = {
  /** A conversion there and back must lose nothing. */
  convert(object, apiVersion) {
    const converted = JSON.parse(object);
    const [from, to] = apiVersion.endsWith("/v2") ? ["size", "replicas"] : ["replicas", "size"];
    if (converted.spec?.[from] !== undefined) {
      converted.spec[to] = converted.spec[from];
      delete converted.spec[from];
    }
    return JSON.stringify({ ...converted, apiVersion });
  },
};
