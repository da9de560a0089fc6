// Converts IPv4 addresses to the contract's type.

/**
 * @param {string | undefined} text
 * @returns {import("sampan:network/types@0.1.0").Address | undefined} nothing for other texts, such as `None`
 */
export function ipv4(text) {
  if (!text || !/^\d+(\.\d+){3}$/.test(text)) return undefined;
  return { tag: "v4", val: text.split(".").reduce((bits, part) => bits * 256 + Number(part), 0) };
}
