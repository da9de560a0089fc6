# shellcheck shell=bash
# Cases of the host's settings: firewall, resolver, AppArmor, address space, cgroups, clock.

case_ufw() {
    with_cluster
    # Only the guest's own rules admit its pods: the ports are open to the host's address alone.
    guest "ufw allow from $host_address to any port 22,7443 proto tcp; ufw --force enable" >/dev/null
    trap 'guest "ufw --force reset" >/dev/null' EXIT
    ! curl -sk -m 3 "https://$guest_address:6443" || fail "ufw lets the host reach port 6443"
    await in_pod store 'timeout 4 nc $KUBERNETES_SERVICE_HOST 443 -e true'
    await in_pod store 'nslookup kubernetes.default.svc.cluster.local'
    note "a pod reaches the Kubernetes API and DNS"
    expect "doctor" "$(guest "sampan doctor --listen $guest_address:7443" | grep -A1 firewall)" '*6443*10250*--ctorigdstport PORT*'
}

case_resolv_conf() {
    with_cluster
    expect "the host" "$(guest 'grep ^search /etc/resolv.conf')" 'search .'
    expect "a pod" "$(in_pod store 'grep ^search /etc/resolv.conf')" '* cluster.local'
}

case_apparmor() {
    with_cluster
    local capture='timeout 10 /usr/bin/tcpdump -Z root -i lo -c 1 -w /data/trace 2>&1 & ping -c 8 127.0.0.1 >/dev/null; wait'
    guest 'grep -q "^tcpdump (enforce)" /sys/kernel/security/apparmor/profiles'
    run_pod confined 'securityContext: {capabilities: {add: [SYS_ADMIN]}}'
    run_pod unconfined 'securityContext: {capabilities: {add: [SYS_ADMIN]}, appArmorProfile: {type: Unconfined}}'
    expect "profile" "$(in_pod confined 'cat /proc/1/attr/current /proc/self/attr/current | uniq')" 'sampan-default (enforce)'
    expect "tcpdump" "$(in_pod confined "$capture" | grep 'captured$\|denied')" '1 packet captured'
    expect "tcpdump without the profile" "$(in_pod unconfined "$capture" | grep 'captured$\|denied')" '*Permission denied'
    expect "mount" "$(in_pod confined 'mount -t tmpfs none /tmp 2>&1 || true')" '*denied*'
    in_pod unconfined 'mount -t tmpfs none /tmp'
    remove pod confined unconfined
}

case_address_space() {
    with_cluster
    local process gate=$project/target/guests/wasm32-wasip2/release/sampan_image_gate.wasm
    start_application
    # The agent compiles a filter, and the data plane runs it.
    for process in $(service_process) $(data_plane); do guest "prlimit --pid $process --as=$((1 << 39)):unlimited"; done
    sampan plugin load "$gate" --name gate --activate --plugin-config '{"TOKEN": "sesame"}' >/dev/null
    sampan annotate ingress site ingress.sampan.dev/filter=gate >/dev/null
    await prints 401 curl -s -m 20 -o /dev/null -w '%{http_code}' "$guest_address"
    expect "with 39 bits and the token" "$(answer -H 'X-Token: sesame' "$guest_address")" 'hello from *'
    remove -f "$project/examples/web" --cascade=foreground
}

pod_cgroup() { echo "/sys/fs/cgroup/sampan/$(field "pod/$1" .metadata.uid)"; }

case_cpu_weight() {
    with_cluster
    local pod asks other times
    run_pod asks 'resources: {requests: {cpu: 500m}}'
    run_pod other
    asks=$(pod_cgroup asks) other=$(pod_cgroup other)
    expect "cpu.weight" "$(guest "cat $asks/cpu.weight $other/cpu.weight | xargs")" '5? 1'
    for pod in other asks; do in_pod $pod 'yes >/dev/null 2>&1 &'; done
    read -ra times < <(guest "used() { sed -n 's/usage_usec //p' $asks/cpu.stat $other/cpu.stat; }; { used; sleep 8; used; } | xargs")
    asks=$(((times[2] - times[0]) / 1000)) other=$(((times[3] - times[1]) / 1000))
    remove pod asks other
    note "processor time in 8 s: $asks ms with a request, $other ms without"
    ((asks > 10 * other)) || fail "the request has too little effect"
}

case_limits() {
    with_cluster
    run_pod limited 'resources: {limits: {cpu: 500m, memory: 32Mi}}'
    expect "controllers" "$(in_pod limited 'cat /sys/fs/cgroup/cgroup.controllers')" 'cpuset cpu io memory*pids*'
    expect "cpu.max, memory.max, memory.oom.group" \
        "$(in_pod limited 'cd /sys/fs/cgroup; echo $(cat cpu.max memory.max memory.oom.group)')" '50000 100000 33554432 1'
    expect "pids.max" "$(guest "cat $(pod_cgroup limited)/pids.max")" 200
    expect "200 more processes" "$(in_pod limited 'exec 2>&1; for _ in $(seq 200); do sleep 999 >&- 2>&- & done' 2>/dev/null || true)" "*can't fork*"
    remove pod limited
    run_pod limited 'resources: {limits: {memory: 32Mi}}'
    # Only this process needs too much memory, but the container's first process ends with it.
    in_pod limited 'dd if=/dev/zero of=/dev/null bs=64M count=1' 2>/dev/null || true
    await prints OOMKilled field pod/limited '.status.containerStatuses[0].lastState.terminated.reason'
    note "the container was OOMKilled"
    remove pod limited
    check_dormant_limits
}

check_dormant_limits() {
    local address cgroup
    sampan image load --demo >/dev/null
    sampan apply -f - >/dev/null <<END
{apiVersion: v1, kind: Pod, metadata: {name: dormant, annotations: {wasm.sampan.dev/idle-seconds: "1"}},
  spec: {runtimeClassName: wasm-dormant, securityContext: {runAsUser: 7777}, containers: [{name: main, image: "demo/hello:1",
    ports: [{containerPort: 8080}], resources: {limits: {cpu: 500m, memory: 64Mi}}}]}}
END
    await prints '* true' sampan get pod dormant -o wide
    address=$(field pod/dormant .status.podIP)
    expect "a sleeper's answer" "$(guest "busybox wget -qO- $address:8080")" '[Hh]ello*'
    # A connection without a request keeps the pod awake while its cgroup is read.
    guest "systemd-run -q --unit=client bash -c 'exec sleep 999 <>/dev/tcp/$address/8080'"
    await guest "nsenter -n -t \$(pgrep -u 7777) ss -Htp state established | grep sampan"
    cgroup=/sys/fs/cgroup$(guest 'cut -d: -f3 /proc/$(pgrep -u 7777)/cgroup')
    expect "its processes, cpu.max, memory.max, pids.max" \
        "$(guest "cd $cgroup; echo \$(wc -l <cgroup.procs; cat cpu.max memory.max pids.max)")" '1 50000 100000 134217728 200'
    guest 'systemctl stop client'
    await guest "test ! -e $cgroup"
    expect "restarts after its sleep" "$(field pod/dormant '.status.containerStatuses[0].restartCount')" 0
    remove pod dormant
    await guest "test ! -e ${cgroup%/*} && ! pgrep -f '__[k]eeper'"
    note "the pod has left no cgroup and no process"
}

case_no_memory_cgroup() {
    with_cluster
    kernel_flags=cgroup_disable=memory reboot_guest
    # The next case boots without the flag.
    trap 'guest sync; cut_power' EXIT
    await prints '*start' store_log
    expect "doctor" "$(guest 'sampan doctor' | grep cgroups)" 'warn*containers with a memory limit do not start*'
    start_pod limited 'resources: {limits: {memory: 32Mi}}'
    await prints '*memory limit cannot be enforced*' sampan describe pod limited
    note "a container with a memory limit does not start, and store runs"
    remove pod limited
}

set_clock() { guest "date -s @$(date +%s)" >/dev/null; }

case_clock_ahead() {
    with_cluster
    clock='2 hours' reboot_guest
    await prints '*start' store_log
    set_clock
    await prints '*was set back by*' sampan status
    note "$(sampan status | grep 'set back')"
    sampan create cronjob tick --image=tools:1 --schedule='* * * * *' -- true >/dev/null
    sampan create deployment settles --image=tools:1 --dry-run=client -o json -- sleep 99999 |
        sed 's/"replicas"/"minReadySeconds": 5, &/' | sampan apply -f - >/dev/null
    await prints '5 1' field deploy/settles '.spec.minReadySeconds} {.status.availableReplicas'
    await prints '2*' field cronjob/tick .status.lastScheduleTime
    await token_is_accepted
    note "a new Deployment is available, a new CronJob runs, and the pod's token is accepted"
    remove cronjob/tick deploy/settles --cascade=foreground
}

token_is_accepted() {
    local token
    token=$(in_pod store 'cat /var/run/secrets/kubernetes.io/serviceaccount/token') &&
        answer -k -H "Authorization: Bearer $token" "https://$guest_address:6443/api"
}

case_clock_behind() {
    with_cluster
    clock='30 days ago' reboot_guest
    trap set_clock EXIT
    await guest 'journalctl -b -u sampan | grep "clock says"'
    show 'journalctl -b -u sampan -o cat | grep "clock says"'
    # Longer than systemd's timeout for a start, which is 90 s.
    sleep 100
    expect "the service" "$(guest 'systemctl show -p ActiveState -p NRestarts sampan | sort | xargs')" \
        'ActiveState=activating NRestarts=0'
    set_clock
    await prints '*start' store_log
    note "the cluster starts once the clock is set"
}

case_user_namespace() {
    with_cluster
    local line=kubelet:$((100 << 16)):65536 mapped="0 $((100 << 16)) 65536" ids='echo $(cat /proc/1/uid_map)'
    guest "echo $line | tee -a /etc/subuid >>/etc/subgid; mkdir -p -m 700 /srv/mapped"
    run_pod own 'resources: {limits: {memory: 64Mi}},
        volumeMounts: [{name: host, mountPath: /data}, {name: memory, mountPath: /tmp}, {name: image, mountPath: /image}]' \
        'hostUsers: false, securityContext: {fsGroup: 200, sysctls: [{name: kernel.shm_rmid_forced, value: "1"}]},
        volumes: [{name: host, hostPath: {path: /srv/mapped}}, {name: memory, emptyDir: {medium: Memory}},
        {name: image, image: {reference: "tools:1"}}]'
    expect "ids" "$(in_pod own "$ids")" "$mapped"
    expect "process on the node" "$(guest "pgrep -lU $((100 << 16))")" '* sleep'
    expect "owners" "$(in_pod own 'touch /a /data/a /tmp/a; echo $(stat -c %u:%g /etc /image/etc /a /data/a /tmp/a)')" '0:0 0:0 0:0 0:0 0:200'
    expect "owner on the node" "$(guest 'stat -c %u /srv/mapped/a')" 0
    expect "sysctl" "$(in_pod own 'cat /proc/sys/kernel/shm_rmid_forced')" 1
    guest 'systemctl restart sampan'
    await in_pod own true
    start_pod next 'securityContext: {privileged: true}' 'hostUsers: false'
    await waits_for_ids next
    remove pod own
    await in_pod next true
    expect "ids of the next pod" "$(in_pod next "$ids")" "$mapped"
    in_pod next 'mkdir /sys/fs/cgroup/inner && ! (echo max >/sys/fs/cgroup/memory.max) 2>/dev/null'
    remove pod next
    guest 'sed -i /^kubelet:/d /etc/subuid /etc/subgid'
}

waits_for_ids() { [[ $(field "pod/$1" .status.containerStatuses) = *"no range of 65536"* ]]; }

case_huge_pages() {
    with_cluster
    guest 'echo 4 >/proc/sys/vm/nr_hugepages; systemctl restart sampan'
    await prints 8Mi sampan get nodes -o 'jsonpath={.items[0].status.allocatable.hugepages-2Mi}'
    run_pod huge 'resources: {limits: {memory: 64Mi, hugepages-2Mi: 4Mi}}, volumeMounts: [{name: pages, mountPath: /data}]' \
        'volumes: [{name: pages, emptyDir: {medium: HugePages}}]'
    run_pod plain
    expect "pages within the limit" "$(in_pod huge 'busybox fallocate -l 4194304 /data/a && echo given')" given
    expect "a further page" "$(in_pod huge 'busybox fallocate -l 2097152 /data/b 2>/dev/null || echo denied')" denied
    expect "limit of another pod" "$(in_pod plain 'cat /sys/fs/cgroup/hugetlb.2MB.max')" 0
    remove pod huge plain
    guest 'echo 0 >/proc/sys/vm/nr_hugepages; systemctl restart sampan'
}

case_cpusets_and_swap() {
    local config=/etc/sampan/config.yaml files='cd /sys/fs/cgroup; echo $(cat cpuset.cpus.effective cpu.max memory.swap.max)'
    with_cluster
    expect "without a policy" "$(in_pod store "$files")" '0 max 100000 0'
    cpus=2 reboot_guest
    # The next case boots with one CPU, and without swap.
    trap 'guest "mv /root/config.yaml /etc/sampan; swapoff /swap; rm /swap; sync" || true; cut_power' EXIT
    guest "cp $config /root; fallocate -l 64M /swap; chmod 600 /swap; mkswap -q /swap; swapon /swap
        printf '%s\n' 'cpu-manager-policy: static' 'reserved-cpus: 0' 'swap-behavior: LimitedSwap' >>$config; systemctl restart sampan"
    await prints '2 1' sampan get nodes -o 'jsonpath={.items[0].status.capacity.cpu} {.items[0].status.allocatable.cpu}'
    run_pod shared 'resources: {requests: {memory: 512Mi}, limits: {memory: 1Gi}}'
    run_pod pinned 'resources: {limits: {cpu: 1, memory: 32Mi}}'
    expect "an exclusive CPU" "$(in_pod pinned "$files")" '1 max 100000 0'
    expect "the other CPU, and a quarter of the swap" "$(in_pod shared "$files")" '0 max 100000 1[678]??????'
    expect "its pod" "$(guest "cd $(pod_cgroup shared); cat memory.max memory.swap.max | xargs")" '1073741824 max'
    remove pod pinned
    await prints '0-1 *' in_pod shared "$files"
    remove pod shared
}

case_node_pages() {
    with_cluster
    sampan apply -f - >/dev/null <<END
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: reader},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin},
  subjects: [{kind: ServiceAccount, namespace: default, name: default}]}
END
    local token
    token=$(in_pod store 'cat /var/run/secrets/kubernetes.io/serviceaccount/token')
    page() { curl -fsSk --noproxy '*' -H "Authorization: Bearer $token" "https://$guest_address:10250/$1"; }
    expect "journal" "$(page 'logs/?query=kubelet&boot=0&tailLines=1&pattern=Started')" '*Started sampan.service*'
    expect "pressure" "$(page metrics/cadvisor | grep -c '^container_pressure_.*pod="store"')" 6
    remove clusterrolebinding reader
}

case_checkpoint() {
    # CRIU may interrupt a sleep, after which BusyBox's ends.
    local pod_command='sh, -c, "while true; do sleep 99999; echo woken; done"'
    with_cluster
    sampan create clusterrole saver --verb create --resource nodes/checkpoint >/dev/null
    sampan create clusterrolebinding saver --clusterrole saver --serviceaccount default:default >/dev/null
    run_pod plain
    run_pod own-users 'tty: true, stdin: true' 'hostUsers: false'
    run_pod shared '' 'shareProcessNamespace: true'
    local token pod archive
    for pod in plain own-users shared; do
        token=$(in_pod "$pod" 'cat /var/run/secrets/kubernetes.io/serviceaccount/token')
        in_pod "$pod" 'echo written >/file'
        archive=$(curl -sSk --noproxy '*' -X POST -H "Authorization: Bearer $token" "https://$guest_address:10250/checkpoint/default/$pod/main")
        expect "answer" "$archive" "*/var/lib/kubelet/checkpoints/checkpoint-${pod}_default-main-*.tar*"
        archive=$(jq -r '.items[0]' <<<"$archive")
        expect "memory" "$(guest "tar -xO checkpoint <$archive | grep -aom1 HOSTNAME=$pod")" "HOSTNAME=$pod*"
        expect "file" "$(guest "tar -xO rootfs-diff.tar <$archive | tar -xO ./file; rm $archive")" written
        expect "file in the container that runs on" "$(in_pod "$pod" 'cat /file')" written
        remove pod "$pod"
    done
    remove clusterrolebinding saver
    remove clusterrole saver
}
