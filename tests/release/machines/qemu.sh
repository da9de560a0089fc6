# shellcheck shell=bash
# Boots the guest, runs commands in it, and checks results. All state is in `$dir`, because each case has its own process.

# Emulation is about twenty times slower than the host.
await_timeout=400 await_interval=1

# Prints what a case has seen.
note() { printf '%s\n' "$*" | sed 's/^/    /'; }

# Runs a line of shell in the guest, and prints its output as a note.
show() { guest "$1" 2>&1 | sed 's/^/    /'; }

# expect_none WHAT COMMAND…: the command must succeed and print nothing.
expect_none() {
    local output
    output=$("${@:2}")
    expect "$1" "${output:-none}" none
}

# expect WHAT ACTUAL PATTERN
expect() {
    # shellcheck disable=SC2053
    [[ $2 = $3 ]] || fail "$1: expected \"$3\", but found \"$2\""
    note "$1: $2"
}

# prints PATTERN COMMAND…
prints() {
    local output
    output=$("${@:2}") || return
    echo "$output"
    # shellcheck disable=SC2053
    [[ $output = $1 ]]
}

package() {
    [[ $1 != amd64 || -z ${SAMPAN_PACKAGE:-} ]] || { realpath -e "$SAMPAN_PACKAGE"; return; }
    compgen -G "$project/target/dist/sampan_*_$1.deb" || fail "target/dist has no package for $1: run .ci/release"
}

# Makes the network, the guest's disk and the client. Clients run on the host, where they are faster.
prepare_host() {
    local image
    image=$(guest_image amd64)
    ip link set lo up
    ip tuntap add tap0 mode tap
    ip address add "$host_address/24" dev tap0
    ip link set tap0 up
    cp --sparse=always "$image"/* "$dir"
    dpkg-deb -x "$(package amd64)" "$dir/package"
    export PATH=$dir/package/usr/bin:$PATH SAMPAN_CONFIG=$dir/config no_proxy='*'
}

# Runs a line of shell as root in the guest.
guest() {
    timeout 600 ssh -F none -i "$dir/key" -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
        -o LogLevel=error -o ConnectTimeout=20 -o ControlMaster=auto -o ControlPath="$dir/ssh" -o ControlPersist=yes \
        "root@$guest_address" "set -e; $1"
}

# copy FILE PATH_IN_GUEST
copy() { guest "cat >$2" <"$1"; }

is_on() { [ -e "$dir/qemu.pid" ] && grep -qs qemu "/proc/$(<"$dir/qemu.pid")/cmdline"; }
is_off() { ! is_on; }

# Boots with the variables `kernel_flags`, `cpus`, and `clock` as in `date -d`. QEMU ends at a reboot, so that each boot can differ.
boot() {
    ssh -F none -o ControlPath="$dir/ssh" -O exit guest 2>/dev/null || true
    qemu-system-x86_64 -accel tcg,thread=single -smp "${cpus:-1}" \
        -cpu Haswell-v4,check=off -m 2G -nodefaults -display none -no-reboot -daemonize -pidfile "$dir/qemu.pid" \
        -chardev "file,id=console,path=$logs/console.log,append=on" -serial chardev:console \
        -rtc "base=$(date -u -d "${clock:-now}" +%FT%T)" -device virtio-rng-pci \
        -drive "file=$dir/disk,format=raw,if=virtio" -nic tap,ifname=tap0,script=no,downscript=no,model=virtio-net-pci \
        -kernel "$dir/kernel" -initrd "$dir/initrd" -append "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 \
            mitigations=off systemd.ssh_auto=no systemd.mask=modprobe@drm.service ${kernel_flags:-}"
    await guest true
}

reboot_guest() {
    # The connection may end before the command does.
    guest 'systemctl reboot' 2>/dev/null || true
    await is_off
    boot
}

cut_power() {
    kill -KILL "$(<"$dir/qemu.pid")"
    await is_off
}

case_arm64() {
    local image arm=$dir/arm64
    image=$(guest_image arm64)
    mkdir "$arm"
    cp --sparse=always "$image/disk" "$arm"
    dpkg-deb -x "$(package arm64)" "$arm"
    # Without udev, /dev/net/tun exists only once its module is loaded.
    echo 'busybox uname -m && modprobe tun && sampan demo' >"$arm/command"
    printf 'write %s\n' "$arm/usr/bin/sampan /usr/bin/sampan" "$arm/command /command" | debugfs -w -f - "$arm/disk" &>/dev/null
    # With -icount the guest's clock follows its instructions, so that the demo's timeouts hold on a slow host.
    timeout 1500 qemu-system-aarch64 -machine virt -accel tcg -icount shift=1 -cpu cortex-a72 -m 2G -nodefaults -display none \
        -no-reboot -serial "file:$logs/arm64-console.log" -drive "file=$arm/disk,format=raw,if=virtio" \
        -device virtio-rng-pci -kernel "$image/kernel" -initrd "$image/initrd" \
        -append 'console=ttyAMA0 quiet panic=-1 mitigations=off TERM=dumb'
    note "$(tr -d '\r' <"$logs/arm64-console.log")"
    grep -q 'the command has ended with 0' "$logs/arm64-console.log"
}
