#!/bin/bash
# Stands in for systemctl(1) on a machine of `machines.sh`, where the only unit is sampan.service.
runs() { [ -f /run/service ] && grep -qs '^State:.[^Z]' "/proc/$(cat /run/service)/status"; }

stop() {
    ! runs || kill "$(cat /run/service)"
    while runs; do sleep 0.05; done
}

start() {
    # All tests share the compiled plugins.
    mkdir -p /var/lib/sampan
    [ -e /var/lib/sampan/cache ] || ln -s "$CACHE" /var/lib/sampan/cache
    : >/var/log/service
    env -iC / PATH="$PATH" HOME="$HOME" sh -c "exec $(sed -n 's/^ExecStart=//p' /etc/systemd/system/sampan.service)" &>/var/log/service &
    echo $! >/run/service
    until grep -q 'is ready on' /var/log/service; do
        runs || { cat /var/log/service >&2; exit 1; }
        sleep 0.05
    done
}

case $1 in
show) if runs; then echo active; else echo inactive; fi ;;
daemon-reload | enable | disable) ;;
stop) stop ;;
start) runs || start ;;
restart) stop && start ;;
*) exit 1 ;;
esac
