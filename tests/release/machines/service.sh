# shellcheck shell=bash
# Cases of the package and its service: installing, restarts, upgrades, shutdowns, uninstalling.

case_fresh_boot() {
    with_package
    expect "overlayfs is loaded" "$(guest 'grep -c overlay /proc/filesystems || true')" 0
    guest 'sampan doctor' >"$dir/doctor" || fail "$(<"$dir/doctor")"
    note "$(<"$dir/doctor")"
    guest 'test -s /usr/share/man/man1/sampan-install.1.gz && bash -n /usr/share/bash-completion/completions/sampan'
}

answer() { curl -fsS -m 20 "$@"; }

start_application() {
    sampan image load --demo >/dev/null
    sampan apply -f "$project/examples/web" >/dev/null
    sampan wait --for=condition=Available deploy/site deploy/api --timeout=400s >/dev/null
    await answer "$guest_address" "$guest_address/api"
}

case_first_application() {
    with_cluster
    start_application
    expect "/" "$(answer "$guest_address")" 'hello from the container site-*'
    expect "/api" "$(answer "$guest_address/api")" 'hello from the component api-*'
    remove -f "$project/examples/web" --cascade=foreground
}

case_restart() {
    with_cluster
    local before serving port=.status.daemonEndpoints.kubeletEndpoint.Port
    before=$(containers) serving=$(data_plane)
    [ -n "$serving" ] || fail "no data plane runs"
    guest 'systemctl restart sampan'
    expect_same_containers "after a restart" "$before"
    guest 'systemctl kill --signal=KILL sampan'
    expect_same_containers "after SIGKILL" "$before"
    guest 'mkdir /run/systemd/system/sampan.service.d
        printf "[Service]\nKillMode=control-group\n" >/run/systemd/system/sampan.service.d/kill.conf
        systemctl daemon-reload; systemctl restart sampan
        rm -r /run/systemd/system/sampan.service.d; systemctl daemon-reload'
    expect_same_containers "after a restart with systemd's default KillMode" "$before"
    expect "processes of the data plane" "$(data_plane)" "$serving"
    expect "restarts" "$(field pod/store '.status.containerStatuses[0].restartCount')" 0
    expect_none "lines in the log" store_log
    expect "the agent's port" "$(field node/guest $port)" 10250
    expect "processes that systemd calls left over" "$(guest 'journalctl -u sampan | grep -c left-over || true')" 0
}

service_process() { guest 'systemctl show -p MainPID --value sampan'; }

case_package_upgrade() {
    with_cluster
    start_application
    local before process
    before=$(containers) process=$(service_process)
    guest 'dpkg -i /root/sampan.deb' >/dev/null
    [ "$(service_process)" != "$process" ] || fail "the package has not restarted the service"
    expect_same_containers "after dpkg -i" "$before"
    # The shims have outlived the binary with which they started these.
    guest 'pkill -KILL -f "^[^ ]*sampan __wasm"'
    await prints '1 1' sampan get pods -l app=api -o 'jsonpath={.items[*].status.containerStatuses[0].restartCount}'
    await answer "$guest_address/api"
    note "components start again with the new binary"
    remove -f "$project/examples/web" --cascade=foreground
}

# send_requests NAME PATH [FLAGS_OF_CURL…]: up to ten requests a second to the Ingress. Each adds a line with its status and the
# number of connections that it has opened.
send_requests() {
    exec curl -s -m 60 --rate 10/s -w '%{stderr}%{http_code} %{num_connects}\n' "${@:3}" "$guest_address$2?[1-20000]" \
        >/dev/null 2>>"$dir/$1.requests"
}

request_counts() { wc -l "$dir"/{site,api,kept}.requests | awk 'NR <= 3 { print $1 }' && in_pod store 'wc -l </tmp/requests'; }

# has_more_requests COUNTS_BEFORE
has_more_requests() {
    local counts
    counts=$(request_counts) || return
    paste <(echo "$1") <(echo "$counts") | awk '$2 < $1 + 20 { exit 1 }'
}

case_traffic() {
    with_cluster
    start_application
    local clients=() name command before
    for name in site api kept; do : >"$dir/$name.requests"; done
    send_requests site / -H 'Connection: close' &
    clients+=($!)
    send_requests api /api -H 'Connection: close' &
    clients+=($!)
    send_requests kept / &
    clients+=($!)
    # shellcheck disable=SC2064
    trap "kill ${clients[*]} 2>/dev/null || true" EXIT
    in_pod store ': >/tmp/requests; rm -f /tmp/stop; for n in $(seq 5000); do
        [ ! -e /tmp/stop ] || break
        if wget -qO /dev/null http://site.default.svc.cluster.local; then echo 200; else echo failed; fi >>/tmp/requests
        usleep 100000
    done </dev/null >/dev/null 2>&1 &'
    for command in true 'systemctl restart sampan' 'dpkg -i /root/sampan.deb'; do
        guest "$command" >/dev/null
        await in_pod store true
        before=$(request_counts)
        await has_more_requests "$before"
    done
    kill "${clients[@]}"
    in_pod store 'touch /tmp/stop; cat /tmp/requests' >"$dir/pod.requests"
    for name in site api kept pod; do
        expect "$name: failures in $(wc -l <"$dir/$name.requests") requests" "$(grep -cv '^200' "$dir/$name.requests" || true)" 0
    done
    expect "connections of the client that keeps its own" "$(awk '{ sum += $2 } END { print sum }' "$dir/kept.requests")" 1
    remove -f "$project/examples/web" --cascade=foreground
}

case_stop_pods() {
    with_cluster
    guest 'sampan install --stop-pods; systemctl stop sampan' >/dev/null
    expect "shims after the stop" "$(guest 'pgrep -c -f "^[^ ]*sampan-shim" || true')" 0
    expect_none "processes of the data plane after the stop" data_plane
    guest 'sed -i /^stop-pods/d /etc/sampan/config.yaml; sampan install' >/dev/null
    await prints '*start' store_log
    expect "log" "$(store_log)" 'preStop TERM clean start'
}

case_reboot() {
    with_cluster
    reboot_guest
    await prints '*start' store_log
    expect "log" "$(store_log)" 'preStop TERM clean start'
    await prints NodeShutdown field pod/store '.status.containerStatuses[0].lastState.terminated.reason'
    expect "last exit code" "$(field pod/store '.status.containerStatuses[0].lastState.terminated.exitCode')" 0
}

case_power_cut() {
    with_cluster
    local n writer
    for n in {1..2000}; do
        sampan create configmap "w-$n" >/dev/null 2>&1 || break
        echo "configmap/w-$n" >>"$dir/written"
    done &
    writer=$!
    await grep -qx configmap/w-100 "$dir/written"
    cut_power
    wait "$writer"
    boot
    await prints '*start' store_log
    expect "log" "$(store_log)" start
    sampan get configmaps -o name | sort >"$dir/stored"
    expect "lost of $(wc -l <"$dir/written") acknowledged writes" "$(sort "$dir/written" | comm -23 - "$dir/stored" | wc -l)" 0
}

# Lists what a node may leave behind.
remains() {
    guest 'pgrep -af "^[^ ]*(sampan|sleep)" || true
        grep -h sampan /proc/mounts || true
        losetup -a; ip netns list
        ip -br link | grep -v "^lo\|^eth0" || true
        { ip rule; ip route show table all; nft list ruleset; } | grep -i "sampan\|10\.4[23]\.\|\"sp" || true
        find /sys/fs/cgroup /etc/systemd /run -name "sampan*"'
}

case_uninstall() {
    with_cluster
    start_application
    claim kept image 32Mi
    [ -n "$(remains)" ] || fail "the check finds nothing of a running node"
    guest 'echo "quota: [" >>/etc/sampan/config.yaml && dpkg -r sampan' >/dev/null
    expect_none "left after dpkg -r with an invalid configuration" remains
    guest 'sed -i "/^quota: \[/d" /etc/sampan/config.yaml'
    with_package
    guest 'sampan install' >/dev/null
    await prints '*start' store_log
    expect "log after the next install" "$(store_log)" 'preStop TERM clean start'
    without_cluster
    expect_none "left after uninstall --purge" remains
    expect_none "directories" guest 'find /etc /var/lib -maxdepth 1 -name sampan'
}

# The released binary runs under a unit that somebody wrote by hand, which `install` replaces.
case_released() {
    without_cluster
    local before
    copy "$released" /root/released
    guest 'chmod +x /root/released; cat >/etc/systemd/system/sampan.service; systemctl daemon-reload; systemctl start sampan' <<END
[Service]
Type=notify
TimeoutStartSec=400
Environment=HOME=/root
ExecStart=/root/released up --listen $guest_address:7443
END
    use_context
    load_tools
    start_store
    before=$(containers)
    note "level before: $(field cluster/cluster .status.level)"
    show "sampan install --replace-unit --listen $guest_address:7443"
    expect_same_containers "after the upgrade" "$before"
    guest 'systemctl restart sampan'
    expect_same_containers "after a restart" "$before"
    note "level after: $(field cluster/cluster .status.level)"
    reboot_guest
    await prints '*start' store_log
    expect "log after a reboot" "$(store_log)" 'preStop TERM clean start'
}
