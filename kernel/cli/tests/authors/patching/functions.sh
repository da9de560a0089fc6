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

# Runs a container and a component with two replicas each, behind an Ingress. The container also gets an announced address.
start_application() {
    sampan patch plugin load-balancer --type merge -p '{"spec": {"config": {"pools": {"lan": {"addresses": ["10.0.0.200/32"], "announce": true}}}}}'
    sampan image load --demo
    # A pod has up to half of its grace period to serve on, until all nodes have heard of its end.
    for file in "$CLONE"/examples/web/*.yaml; do echo --- && sed "s/\(GracePeriodSeconds:\) 2/\1 10/" "$file"; done | sampan apply -f -
    sampan expose deployment site --name=public --type=LoadBalancer --port=8000 --target-port=8080
    sampan wait --for=condition=Available deploy/site deploy/api --timeout=300s
    for address in 10.0.0.200:8000 10.0.0.{1,2,3}{/,/api}; do
        until curl -fs -m 2 "$address"; do sleep 0.2; done
    done
}

# send_requests NAME URL: 20 requests a second, each on a new connection. As with DNS, the name `nodes` has the address of each node.
send_requests() {
    exec curl -s -m 10 --connect-timeout 4 --resolve nodes:80:10.0.0.1,10.0.0.2,10.0.0.3 --rate 20/s -H 'Connection: close' \
        -w '%{stderr}%{http_code} %{time_total} %{errormsg}\n' "$2?[1-100000]" >/dev/null 2>"$1.requests"
}

# count_failures NAME ALLOWED
count_failures() {
    awk -v name="$1" -v allowed="$2" '$1 != 200 { failed++; print } $2 > slowest { slowest = $2 }
        END { printf "%s: %d of %d requests failed; the slowest took %.2f s\n", name, failed, NR, slowest; exit failed > allowed || NR < 100 }' \
        "$1.requests"
}

# under_requests MOVES COMMAND…: no request may fail, except that each move of the announced address ends the open connection.
under_requests() {
    local clients=() status=0
    send_requests container nodes/ &
    clients+=($!)
    send_requests component nodes/api &
    clients+=($!)
    send_requests announced 10.0.0.200:8000/ &
    clients+=($!)
    "${@:2}"
    kill "${clients[@]}"
    count_failures container 0 || status=1
    count_failures component 0 || status=1
    count_failures announced "$1" || status=1
    return $status
}
