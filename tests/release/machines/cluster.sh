# shellcheck shell=bash
# The states in which cases begin, and the pods that they use.

with_package() {
    is_on || boot
    if ! guest 'test -x /usr/bin/sampan'; then
        copy "$(package amd64)" /root/sampan.deb
        guest 'dpkg -i /root/sampan.deb' >/dev/null
    fi
}

without_cluster() {
    with_package
    guest 'sampan uninstall --purge --delete-snapshots' >/dev/null
    rm -f "$dir/cluster" "$SAMPAN_CONFIG"
}

# A cluster of the guest alone, with the pod `store`, whose log is empty.
with_cluster() {
    with_package
    if [ ! -e "$dir/cluster" ]; then
        without_cluster
        show "sampan install --listen $guest_address:7443 --pod-max-pids 200"
        use_context
        load_tools
        touch "$dir/cluster"
    fi
    await sampan get nodes
    start_store
}

use_context() { (umask 077 && guest 'cat /root/.sampan/config' >"$SAMPAN_CONFIG"); }

# Builds the image `tools:1` from the guest's BusyBox and tcpdump.
load_tools() {
    local root=$dir/tools name
    if [ ! -d "$root" ]; then
        mkdir -p "$root"/{bin,data,etc,tmp}
        guest 'tar -chP /usr/bin/busybox /usr/bin/tcpdump $(ldd /usr/bin/tcpdump | grep -o "/[^ ]*")' | tar -xC "$root" 2>/dev/null
        for name in $("$root/usr/bin/busybox" --list); do ln -s /usr/bin/busybox "$root/bin/$name"; done
        echo 'root:x:0:0::/:/bin/sh' >"$root/etc/passwd"
        echo 'root:x:0:' >"$root/etc/group"
    fi
    sampan image build "$root" -t tools:1 --cmd sh >/dev/null
}

# in_pod POD LINE_OF_SHELL
in_pod() { sampan exec "$1" -- sh -c "$2"; }

# field OBJECT JSONPATH
field() { sampan get "$1" -o "jsonpath={$2}"; }

store_log() { in_pod store 'echo $(cat /data/log)'; }

start_store() {
    sampan apply -f "$project/tests/release/machines/store.yaml" >/dev/null
    await in_pod store 'pidof sleep && : >/data/log && sync'
}

# start_pod NAME [FIELDS_OF_THE_CONTAINER [FIELDS_OF_THE_POD]], with the variable `pod_command`
start_pod() {
    local sleep='sleep, "99999"'
    sampan apply -f - >/dev/null <<END
{apiVersion: v1, kind: Pod, metadata: {name: $1}, spec: {terminationGracePeriodSeconds: 0,
  containers: [{name: main, image: "tools:1", command: [${pod_command:-$sleep}], ${2:-}}], ${3:-}}}
END
}

run_pod() {
    start_pod "$@"
    await in_pod "$1" true
}

remove() { sampan delete --timeout=300s "$@" >/dev/null; }

# Lists the processes of all containers: the status of a pod could be out of date.
containers() { guest 'pgrep -P "$(pgrep -d, -f "^[^ ]*sampan-shim")" | xargs'; }

# Lists the supervisor and the worker.
data_plane() { guest '{ pgrep -f "^sampan __data-plane" || true; } | xargs -r'; }

# expect_same_containers WHAT BEFORE
expect_same_containers() {
    await in_pod store true
    [ -n "$2" ] || fail "no container ran before"
    expect "processes of containers $1" "$(containers)" "$2"
}
