# shellcheck shell=bash
# Cases of storage that need a stock kernel: NFS, project quotas, growing a mounted ext4, a full root disk.

# claim NAME CLASS SIZE [FIELDS_OF_THE_POD]: makes a claim, and a pod of the same name that has it at /data.
claim() {
    sampan apply -f - >/dev/null <<END
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: $1},
  spec: {storageClassName: $2, accessModes: [ReadWriteOnce], resources: {requests: {storage: $3}}}}
END
    run_pod "$1" 'volumeMounts: [{name: data, mountPath: /data}]' \
        "volumes: [{name: data, persistentVolumeClaim: {claimName: $1}}], ${4:-}"
}

remove_claim() {
    local volume
    volume=$(field "pvc/$1" .spec.volumeName)
    remove "pod/$1" "pvc/$1"
    await prints '' sampan get pv "$volume" --ignore-not-found
}

# expand CLAIM SIZE
expand() {
    sampan patch pvc "$1" -p "{\"spec\": {\"resources\": {\"requests\": {\"storage\": \"$2\"}}}}" >/dev/null
    await prints "$2" field "pvc/$1" .status.capacity.storage
}

# Writes 48 MiB to a pod's volume, and prints "written" or the error.
fill() { in_pod "$1" 'dd if=/dev/zero of=/data/file bs=1M count=48 conv=fsync 2>&1 | grep "^dd:" || echo written'; }

case_nfs() {
    with_cluster
    guest "mkdir -p /srv/volumes; echo '/srv/volumes $guest_address(rw,no_root_squash,no_subtree_check)' >/etc/exports
        printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/guest.conf; systemctl start nfs-server"
    sampan apply -f - >/dev/null <<END
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: files}, provisioner: shared,
  parameters: {server: $guest_address, share: /srv/volumes}}
END
    claim files files 10Mi
    in_pod files 'echo kept >/data/file; sync'
    expect "mount" "$(in_pod files 'grep " /data " /proc/mounts' | grep -o 'nfs4 .*vers=[^,]*')" 'nfs4 *vers=4.1'
    expect "on the server" "$(guest 'cat /srv/volumes/pvc-*/file')" kept
    remove_claim files
    expect "on the server after the deletion" "$(guest 'cd /srv/volumes; ls; cat deleted_*/files/file')" $'deleted_+([0-9a-f-])\nkept'
    sampan volume erase files --yes >/dev/null
    expect_none "on the server after the erasure" guest 'ls /srv/volumes'
    nfs_volumes
    guest 'systemctl stop nfs-server'
}

# An export that squashes root, as a pod's volume, as a PersistentVolume, and below a class with fsGroup.
nfs_volumes() {
    guest "mkdir -m 777 /srv/export; echo '/srv/export $guest_address(rw,no_subtree_check)' >>/etc/exports; exportfs -r"
    local export="server: $guest_address, path: /srv/export" mount='volumeMounts: [{name: data, mountPath: /data}]'
    sampan apply -f - >/dev/null <<END
{apiVersion: v1, kind: PersistentVolume, metadata: {name: export}, spec: {storageClassName: export, capacity: {storage: 1Gi},
  accessModes: [ReadWriteOnce], mountOptions: [minorversion=2, nofail, _netdev], nfs: {$export}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: old}, spec: {storageClassName: old, capacity: {storage: 1Gi},
  accessModes: [ReadWriteOnce], mountOptions: [v3, nolock], nfs: {$export}}}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: squashed}, provisioner: shared,
  parameters: {server: $guest_address, share: /srv/export}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: squashed},
  spec: {storageClassName: squashed, accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}
END
    claim export export 10Mi
    in_pod export 'echo kept >/data/file; sync'
    expect "version" "$(in_pod export 'grep " /data " /proc/mounts')" '*vers=4.2*'
    claim old old 10Mi 'securityContext: {runAsUser: 1001, fsGroup: 1001}'
    expect "with v3 and fsGroup" "$(in_pod old 'touch /data/old && cat /data/file && grep " /data " /proc/mounts')" 'kept*,vers=3,*'
    run_pod inline "$mount" "volumes: [{name: data, nfs: {$export, readOnly: true}}]"
    expect "in a pod's volume" "$(in_pod inline 'cat /data/file; touch /data/new 2>&1 || true')" 'kept*Read-only*'
    run_pod squashed "$mount" \
        'securityContext: {runAsUser: 1001, fsGroup: 1001}, volumes: [{name: data, persistentVolumeClaim: {claimName: squashed}}]'
    expect "with fsGroup" "$(in_pod squashed 'touch /data/file && echo written')" written
    remove pod/{export,old,inline} pvc/{export,old} pv/{export,old}
    remove_claim squashed
    # Otherwise the node would keep mounting the share during the later cases, when its server is stopped.
    sampan volume erase squashed --yes >/dev/null
    expect "on the server after the pods" "$(guest 'cat /srv/export/file')" kept
    await prints '' guest 'ls /var/lib/sampan/node/nfs'
}

# The data of all volumes is on one disk, so this case has a cluster of its own.
case_project_quota() {
    without_cluster
    local volumes=/var/lib/sampan/node/volumes make
    for make in 'mkfs.xfs -q' 'mkfs.ext4 -q -O quota,project'; do
        guest "truncate -s 400M /root/volumes; $make /root/volumes; mkdir -p $volumes; mount -o loop,prjquota /root/volumes $volumes
            sampan install --listen $guest_address:7443" >/dev/null
        use_context
        load_tools
        claim small local 32Mi
        expect "48 MiB in 32 MiB after $make" "$(fill small)" 'dd: *@(No space left|quota exceeded)*'
        expand small 64Mi
        expect "in 64 MiB" "$(fill small)" written
        guest "sampan uninstall; umount $volumes; rm /root/volumes" >/dev/null
        without_cluster
    done
}

case_growing_ext4() {
    with_cluster
    local before
    claim growing image 32Mi
    before=$(containers)
    expect "48 MiB in 32 MiB" "$(fill growing)" 'dd: *No space left*'
    expand growing 96Mi
    expect "in 96 MiB" "$(fill growing)" written
    expect_same_containers "after the expansion" "$before"
    remove_claim growing
}

case_full_disk() {
    with_cluster
    claim large local 100Mi
    expect "a volume's file" "$(fill large)" written
    guest 'fallocate -l $(($(stat -f -c "%f * %S" /) - 20000000)) /root/ballast
        for n in 1 2 3; do cat /dev/zero >/root/ballast-$n 2>/dev/null || sync; done'
    trap 'guest "rm /root/ballast*"' EXIT
    head -c 500000 /dev/urandom >"$dir/random"
    await is_refused_for_room
    note "$(<"$dir/await.log")"
    guest 'systemctl restart sampan'
    await sampan get pod large
    remove_claim large
    await sampan create configmap after-the-deletion
    note "the server starts on the full disk, and the deletion of a claim makes room"
}

is_refused_for_room() { { sampan create configmap "fill-$RANDOM" --from-file="$dir/random" 2>&1 || true; } | grep 'No space left'; }
