# shellcheck shell=bash
# The functions of the scenarios. c9 is the administrator's machine, and no node.

# fails TEXT COMMAND…: the command must fail, and print the text.
fails() {
    if "${@:2}" &>failure; then
        cat failure
        echo "this has not failed: ${*:2}"
        return 1
    fi
    cat failure
    grep -qF -- "$1" failure
}

# expect ACTUAL EXPECTED
expect() { [ "$1" = "$2" ] || { echo "expected \"$2\", but found \"$1\"" && return 1; }; }

field() { sampan get "$1" -o "jsonpath={$2}"; }

cordoned() { sampan get nodes -o 'jsonpath={.items[?(@.spec.unschedulable==true)].metadata.name}'; }

# Waits until the Maintenance has a machine in this phase.
await_phase() { until [[ $(field maintenance/default '.status.machines[*].phase' 2>/dev/null) = *$1 ]]; do sleep 0.1; done; }

# Installs the machine's own copy of the binary, which an upgrade may replace.
install_copy() {
    [ -e old ] || strip -o old "$(type -P sampan)"
    cp old /mnt/sampan
    /mnt/sampan install "$@"
}

# join_as_server INSTALLER…
join_as_server() { "$@" --join 10.0.0.1:7443 --token "$TOKEN" --role server --listen "10.0.0.${HOSTNAME: -1}:7443"; }

use_cluster() { mkdir -p ~/.sampan && cp ../machines/s1/home/.sampan/config ~/.sampan; }

# Runs a container and a component, with two replicas each, behind an address that one of the nodes announces.
start_application() {
    sampan patch plugin load-balancer --type merge -p '{"spec": {"config": {"pools": {"lan": {"addresses": ["10.0.0.200/31"], "announce": true}}}}}'
    sampan image load --demo
    sampan apply -f "$CLONE/examples/web"
    local name
    for name in site api; do
        sampan expose deployment $name --name=$name-public --type=LoadBalancer --port=8000 --target-port=8080
        sampan rollout status deploy/$name
        until curl -fs -m 2 "$(address_of $name)"; do sleep 0.2; done
    done
}

address_of() { echo "$(field "service/$1-public" '.status.loadBalancer.ingress[0].ip'):8000"; }

# Runs a command while each application gets 20 requests a second, each on a new connection. None may fail or take 5 s.
under_requests() {
    local name clients=() failed=0
    for name in site api; do
        curl -s -m 5 --rate 20/s -H 'Connection: close' -w '%{stderr}%{http_code} %{time_total}\n' \
            "$(address_of $name)/?[1-100000]" >/dev/null 2>$name.requests &
        clients+=($!)
    done
    "$@"
    kill "${clients[@]}"
    for name in site api; do
        awk -v name=$name '$1 != 200 { failed++ } $2 > slowest { slowest = $2 }
            END { printf "%s: %d of %d requests failed; the slowest took %.2f s\n", name, failed, NR, slowest; exit failed || NR < 100 }' \
            $name.requests || failed=1
    done
    return $failed
}
