# shellcheck shell=bash
# Failures and waits of the scripts in `tests/release`. The script sets `dir`, and `await_timeout` and `await_interval` in seconds.

fail() { echo "FAILED: $*" >&2 && exit 1; }

# Repeats a command until it succeeds. Its output is shown only if it never does.
await() {
    local end=$((SECONDS + await_timeout))
    until "$@" >"$dir/await.log" 2>&1; do
        ((SECONDS < end)) || fail "$* was not true within $await_timeout s: $(tail -n 5 "$dir/await.log")"
        sleep "$await_interval"
    done
}
