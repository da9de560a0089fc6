# shellcheck shell=bash
# Cases of a node's life. The guest is a node of a server that runs on the host.

# start_server ADDRESS DATA_DIRECTORY
start_server() {
    ip address replace "$1/32" dev tap0
    : >"$logs/server.log"
    sampan up --no-agent --name server --listen "$1:7443" --data-dir "$dir/$2" >>"$logs/server.log" 2>&1 &
    echo $! >"$dir/server.pid"
    await grep -q 'is ready on' "$logs/server.log"
}

stop_server() {
    [ -e "$dir/server.pid" ] || return 0
    local process
    process=$(<"$dir/server.pid")
    rm "$dir/server.pid"
    kill "$process"
    await prints '' sh -c "cat /proc/$process/cmdline 2>/dev/null || true"
}

# The guest is a node with the pod `store`, whose log is empty.
as_node() {
    if [ ! -e "$dir/server.pid" ] || ! guest 'grep -qs node /var/lib/sampan/enrolled.json'; then
        stop_server
        without_cluster
        rm -rf "$dir/server"
        start_server "$host_address" server
        show "sampan install --join $host_address:7443 --token $(sampan token create)"
        load_tools
    fi
    start_store
}

case_deleted_node() {
    as_node
    in_pod store 'echo kept >/data/log'
    remove node guest
    await guest 'journalctl -u sampan | grep "node .guest. was deleted"'
    await prints '' sampan get pod store --ignore-not-found
    expect_none "nodes while the agent runs" sampan get nodes -o name
    show "sampan install --join $(sampan status -o 'jsonpath={.server}' | sed 's|https://||') --token $(sampan token create) --rejoin"
    sampan apply -f "$project/tests/release/machines/store.yaml" >/dev/null
    await prints '*start' store_log
    expect "log after the second join" "$(store_log)" 'kept*start'
}

case_new_address() {
    as_node
    local before address=10.232.0.9
    before=$(containers)
    stop_server
    start_server $address server
    show "sampan install --server $address:7443"
    expect_same_containers "with the new address" "$before"
}

case_rejoin() {
    as_node
    local address=10.232.0.10
    sampan snapshot save "$dir/backup.snap" >/dev/null
    stop_server
    rm -rf "$dir/server" "$SAMPAN_CONFIG"
    sampan snapshot restore "$dir/backup.snap" --data-dir "$dir/server" >/dev/null
    start_server $address server
    remove node guest
    await prints '' sampan get pod store --ignore-not-found
    show "sampan install --join $address:7443 --token $(sampan token create) --rejoin"
    sampan apply -f "$project/tests/release/machines/store.yaml" >/dev/null
    await prints '*start' store_log
    expect "log" "$(store_log)" 'preStop TERM clean start'
}
