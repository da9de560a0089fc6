# shellcheck shell=bash
# Cases of `sampan maintain` and `sampan upgrade`, with systemd, dpkg and a real reboot.

expect_no_step() {
    await guest '! test -e /etc/systemd/system/sampan-maintenance.service'
    await prints '' guest 'find /usr/bin /etc/systemd -name ".sampan*" -o -name "sampan-maintenance*"'
    note "the unit and the copies of the binary are gone"
}

case_maintain() {
    with_cluster
    start_application
    local before client
    before=$(field node/guest .status.nodeInfo.bootID)
    sampan maintain --reboot --yes -- sh -c 'echo run >>/root/runs; systemctl restart sampan' >"$dir/maintain" 2>&1 &
    client=$!
    await is_off
    boot
    wait "$client" || fail "$(<"$dir/maintain")"
    note "$(<"$dir/maintain")"

    [ "$(field node/guest .status.nodeInfo.bootID)" != "$before" ] || fail "the boot id is the same"
    expect "runs of the command" "$(guest 'cat /root/runs; rm /root/runs')" run
    expect_none "cordon" field node/guest .spec.unschedulable
    expect "/" "$(answer "$guest_address")" 'hello from the container site-*'
    await prints '*start' store_log
    expect "log" "$(store_log)" 'preStop TERM clean start'
    expect_no_step
    remove -f "$project/examples/web" --cascade=foreground
}

# repackage NAME: packs $dir/next with a higher version.
repackage() {
    sed -i "s/^Version: .*/Version: 99.0+$1/" "$dir/next/DEBIAN/control"
    dpkg-deb -Zgzip -z1 --build "$dir/next" "$dir/$1.deb" >/dev/null
}

installed() { guest 'dpkg-query -W -f "\${Version} \${db:Status-Status}" sampan'; }

running_digest() { guest "sha256sum </proc/$(service_process)/exe"; }

case_upgrade() {
    with_cluster
    local before version binary=$dir/next/usr/bin/sampan old=$dir/package/usr/bin/sampan
    before=$(containers) version=$(installed)
    rm -rf "$dir/next" "$dir"/*.snap
    dpkg-deb -R "$(package amd64)" "$dir/next"

    { cat /bin/true; echo 'sampan build 99.0 at level 0099;'; } >"$binary"
    repackage broken
    HOME=$dir sampan upgrade "$dir/broken.deb" --yes --snapshot "$dir/first.snap" >"$dir/upgrade" 2>&1 || true
    expect "a binary that does not start" "$(<"$dir/upgrade")" '*does not start; the old version runs again*'
    expect "the package" "$(installed)" "$version"
    expect "the running binary" "$(running_digest)" "$(sha256sum <"$old")"
    sampan upgrade --cancel >/dev/null

    { cat "$old"; echo new; } >"$binary"
    repackage good
    HOME=$dir sampan upgrade "$dir/good.deb" --yes --snapshot "$dir/second.snap" >"$dir/upgrade" 2>&1 || fail "$(<"$dir/upgrade")"
    note "$(<"$dir/upgrade")"
    expect "the package" "$(installed)" '99.0+good installed'
    expect "the running binary" "$(running_digest)" "$(sha256sum <"$binary")"
    expect_same_containers "after both" "$before"
    expect_no_step
    guest 'dpkg -i /root/sampan.deb' &>/dev/null
}
