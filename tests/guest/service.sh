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
    local before port=.status.daemonEndpoints.kubeletEndpoint.Port
    before=$(containers)
    guest 'systemctl restart sampan'
    expect_same_containers "after a restart" "$before"
    guest 'systemctl kill --signal=KILL sampan'
    expect_same_containers "after SIGKILL" "$before"
    guest 'mkdir /run/systemd/system/sampan.service.d
        printf "[Service]\nKillMode=control-group\n" >/run/systemd/system/sampan.service.d/kill.conf
        systemctl daemon-reload; systemctl restart sampan
        rm -r /run/systemd/system/sampan.service.d; systemctl daemon-reload'
    expect_same_containers "after a restart with systemd's default KillMode" "$before"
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

case_stop_pods() {
    with_cluster
    guest 'sampan install --stop-pods; systemctl stop sampan' >/dev/null
    expect "shims after the stop" "$(guest 'pgrep -c -f "^[^ ]*sampan-shim" || true')" 0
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

# The released version has no package, so it runs under a unit like those that people wrote for it.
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
