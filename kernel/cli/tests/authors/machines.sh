#!/bin/bash
# Runs the commands in $1 on a simulated machine of the tour in the working directory. The caller has a network namespace of its own.
#
# A machine has its own network, processes, host name, home, /etc, /var, /run and /mnt, so `sampan install` works there as typed.
# Commands that begin with `on NAME` change the machine, for later calls too. It boots at its first use, and the last digit of its
# name gives its address: s2 is 10.0.0.2. All machines share the working directory, and the shell's variables and functions.
# `systemctl reboot` ends all processes of a machine, and boots it with a new network, /run and boot id.
set -eu
tour=$PWD

# Creates the network, a certificate of the outside services that all machines trust, and the programs that stand in for systemd.
prepare() {
    mkdir bin work machines
    touch state
    ip link add lan type bridge
    ip address add 10.0.0.254/24 dev lan
    ip link set lan up
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout work/outside.key -out work/outside.crt -subj /CN=outside \
        -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:registry.example,DNS:s3.example.com 2>/dev/null
    ln -s "$SAMPAN" bin/sampan
    ln -s "$CLONE"/kernel/cli/tests/authors/systemctl.sh bin/systemctl
}

# Runs as the first process of a machine, until its input ends.
init() {
    cd "$1"
    hostname "${1##*/}"
    mkdir -p home var/{lib,log,tmp} mnt
    mount -t tmpfs tmpfs /run
    mkdir /run/{upper,work}
    mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
    mount --bind var /var
    mount --bind mnt /mnt
    mount --make-rshared /
    rm -rf /etc/{hosts,resolv.conf,sampan,systemd/system/sampan.*}
    printf '127.0.0.1 localhost\n10.0.0.9 registry.example s3.example.com\n' >/etc/hosts
    echo 'nameserver 10.0.0.254' >/etc/resolv.conf
    cat ../../work/outside.crt >/etc/ssl/certs/ca-certificates.crt
    echo no-progress-meter >home/.curlrc
    # No command and no upgrade can replace a program of the host.
    for programs in /usr "${SAMPAN%/*}"; do mount --bind -o ro "$programs" "$programs"; done
    echo "$1" >/run/machine
    cat <&0 &
    echo $! >/run/power
    if [ -e etc.tar ]; then
        tar -xf etc.tar -C /etc
        cat /proc/sys/kernel/random/uuid >/run/boot_id
        mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
        until ip route | grep -q default; do sleep 0.05; done
        PATH=$1/../../bin:$PATH HOME=$1/home systemctl default &
    fi
    touch booted
    wait "$(cat /run/power)"
}

# Runs a machine, and again after each reboot.
power() {
    local dir=$tour/machines/$1
    while :; do
        # The machine also ends if the test is killed.
        unshare --net --mount --uts --pid --kill-child --mount-proc bash -ec "$(declare -f init); init $dir; exit" \
            < <(tail --pid=$PPID -f /dev/null) &
        echo $! >"$dir/pid"
        until [ "$(readlink /proc/$!/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.01; done
        ip link add "$1" type veth peer eth0 address "02:00:00:00:00:0${1: -1}" netns $!
        ip link set "$1" master lan up
        nsenter -t $! --net sh -ec "ip link set lo up; ip link set eth0 up
            ip address add 10.0.0.${1: -1}/24 dev eth0; ip route add default via 10.0.0.254"
        touch "$dir/connected"
        wait $! || true
        rm "$dir"/{reboots,booted,connected} || return
        ip link delete "$1" || true
    done
}

boot() {
    mkdir "$tour/machines/$1"
    power "$1" &>"$tour/machines/$1/log" </dev/null &
    echo $! >"$tour/machines/$1/power"
}

# The functions below exist on the machines.
on() { :; }
sudo() { env "$@"; }
journalctl() { cat /var/log/service; }

# With $CTRL_C_AT, a command that stays in the foreground is ended once it has printed that text.
sampan() {
    [[ ${CTRL_C_AT:-} && $1 =~ ^(up|dashboard)$ ]] || { command sampan "$@"; return; }
    : >/run/foreground
    env sampan "$@" &>/run/foreground &
    until grep -q "$CTRL_C_AT" /run/foreground; do
        kill -0 $! || { cat /run/foreground; return 1; }
        sleep 0.1
    done
    kill $! && wait $! || true
    cat /run/foreground
}

# Usage: busybox_image NAME [PROGRAM]. Builds an image that stands in for one of Docker Hub.
busybox_image() {
    local root
    root=$(mktemp -dp .)
    mkdir "$root"/{bin,tmp}
    chmod 755 "$root"
    cp "$(command -v busybox)" "$root/bin"
    for tool in $(busybox --list); do [ "$tool" = busybox ] || ln -s busybox "$root/bin/$tool"; done
    [ $# = 1 ] || cp --parents "$2" $(ldd "$2" | grep -o '/[^ ]*') "$root"
    sampan image build "$root" -t "$1" --cmd sh
}

# Serves a bucket at s3.example.com, with the login $KEY_ID and $KEY_SECRET. SeaweedFS keeps sockets with fixed names in /tmp.
serve_bucket() {
    KEY_ID=tester KEY_SECRET=right
    cp outside.{crt,key} /run
    AWS_ACCESS_KEY_ID=$KEY_ID AWS_SECRET_ACCESS_KEY=$KEY_SECRET unshare --mount sh -c 'mount -t tmpfs tmpfs /tmp
        exec /proc/self/fd/3 server -dir=/tmp -ip=127.0.0.1 -master.telemetry=false -master.peers=none -master.volumeSizeLimitMB=1024 \
        -volume.max=16 -s3 -s3.port.iceberg=0 -s3.ip.bind=10.0.0.9 -s3.port.https=443 -s3.cert.file=/run/outside.crt \
        -s3.key.file=/run/outside.key' 3<"$(command -v weed)" &>/var/log/weed &
    curl -f --retry 120 --retry-delay 1 --retry-all-errors --aws-sigv4 aws:amz:us-east-1:s3 -u $KEY_ID:$KEY_SECRET \
        -H x-amz-content-sha256:UNSIGNED-PAYLOAD -X PUT "https://s3.example.com/$1"
}

[ -d machines ] || prepare
[[ ! $1 =~ ^on\ ([a-z]+[0-9]) ]] || echo "${BASH_REMATCH[1]}" >current
machine=$tour/machines/$(cat current)
[ -d "$machine" ] || boot "${machine##*/}"
until [ -e "$machine/booted" ] && [ -e "$machine/connected" ]; do
    kill -0 "$(cat "$machine/power")" || { cat "$machine/log"; exit 1; }
    sleep 0.05
done

# The output goes to a file, because a program in the background would keep a pipe open. $PRINTED has that of the previous call.
printed=$(mktemp -p "$tour")
pid=$(cat "$machine/pid")
cat >script <<END
$(declare -f on sudo journalctl sampan busybox_image serve_bucket)
. $tour/state
export HOME=$machine/home
cd $tour/work
trap '{ export -p; declare -f; } >$tour/state' EXIT
set -aeu
$1
END
status=0
nsenter -t "$pid" --net --mount --uts --pid="/proc/$pid/ns/pid_for_children" \
    env -i PATH="$tour/bin:$CLONE/target/kubernetes/bin:$CLONE/target/seaweedfs/bin:$PATH:/usr/sbin:/sbin" NO_COLOR=1 \
    CLONE="$CLONE" GUESTS="$GUESTS" CACHE="$CACHE" PRINTED="$tour/printed" \
    timeout --foreground "${LIMIT:-300}" bash "$tour/script" </dev/null &>"$printed" || status=$?
mv "$printed" printed
cat printed
exit $status
