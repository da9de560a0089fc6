#!/bin/bash
# Stands in for systemctl(1) on a machine of `machines.sh`, whose units are sampan.service and sampan-maintenance.service.
[ -f /run/machine ] || { echo 'this is no simulated machine' >&2; exit 1; }

# The name of the files with the unit's process id and its log.
name=service unit=/etc/systemd/system/sampan.service
[[ $* != *sampan-maintenance* ]] || name=maintenance unit=/etc/systemd/system/sampan-maintenance.service

runs() { [ -f /run/$name ] && grep -qs '^State:.[^Z]' "/proc/$(cat /run/$name)/status"; }

stop() {
    ! runs || kill "$(cat /run/$name)"
    while runs; do sleep 0.05; done
}

start() {
    [ ! -e /run/stopping ] || exit 1
    # All tests share the compiled plugins.
    mkdir -p /var/lib/sampan
    [ -e /var/lib/sampan/cache ] || ln -s "$CACHE" /var/lib/sampan/cache
    [ ! -e /var/log/$name ] || cat /var/log/$name >>/var/log/$name.earlier
    : >/var/log/$name
    env -iC / PATH="$PATH" HOME="$HOME" INVOCATION_ID=1 setsid sh -c "SYSTEMD_EXEC_PID=\$\$ exec $(sed -n 's/^ExecStart=//p' $unit)" &>/var/log/$name &
    echo $! >/run/$name
    until [ $name != service ] || grep -q 'is ready on' /var/log/service; do
        runs || { cat /var/log/service >&2; exit 1; }
        sleep 0.05
    done
}

# With --force it is a power cut.
reboot() {
    touch /run/stopping
    if [ "$1" != --force ]; then
        "$0" stop sampan-maintenance
        stop
    fi
    (cd /etc && tar -cf "$(cat /run/machine)/etc.tar" sampan systemd/system/sampan*)
    touch "$(cat /run/machine)/reboots"
    kill "$(cat /run/power)"
}

case $1 in
show) if runs; then echo active; else echo inactive; fi ;;
is-system-running) if [ -e /run/stopping ]; then echo stopping; else echo running; fi ;;
daemon-reload | enable) ;;
disable) [ $name = service ] || stop ;;
stop) stop ;;
start) runs || start ;;
restart) stop && start ;;
reboot) reboot "${2:-}" &>/dev/null & ;;
default)
    [ ! -e /etc/systemd/system/sampan-maintenance.service ] || "$0" start sampan-maintenance
    runs || start
    ;;
*) exit 1 ;;
esac
