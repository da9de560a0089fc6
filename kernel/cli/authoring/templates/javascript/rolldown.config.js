// Settings of the bundler that `jco componentize` runs.
export default {
  // The server provides these imports.
  external: [/^sampan:/],
  // The engine has BigInt, which is the type of 64-bit numbers.
  checks: { toleratedTransform: false },
};
