# Saves /data as a backup, and applies the retention. The arguments are the tags for `restic backup`.
# The termination message has the id of the backup, and in further lines why older ones were not removed.
cd /data
# Only root can read the lost+found of a file system.
skipped=lost+found
[ -z "$(ls -A lost+found 2>/dev/null)" ] || skipped=
if [ -z "$(ls -A | grep -vx "$skipped")" ]; then
    ls >/dev/null
    echo empty >/dev/termination-log
    exit
fi

# Old versions of `restic init` overwrite a repository that they fail to reach, so only a missing one is created.
exists || restic init
restic unlock

{
    status=0
    restic backup --host sampan --tag "root=$(stat -c %u:%g:%a .)" ${skipped:+--exclude /data/$skipped} "$@" . 2>/tmp/errors || status=$?
    echo $status >/tmp/status
} | tee /tmp/output
cat /tmp/errors >&2
id=$(sed -n 's/^snapshot \([0-9a-f]*\) saved$/\1/p' /tmp/output)
case $(cat /tmp/status) in
0) ;;
3)
    # Files may be deleted while restic reads. Any other gap must not become the latest backup.
    if unread=$(grep -v -e 'no such file or directory' -e '^Warning: at least one' /tmp/errors); then
        restic forget "$id" || unread="the incomplete backup $id remains; $unread"
        echo "Fatal: not all files could be read: $unread" >&2
        exit 1
    fi
    ;;
*) exit 1 ;;
esac

echo "${id:?restic has named no backup}" >/dev/termination-log
[ -z "$KEEP" ] || restic forget --tag "$OWN_TAGS" --group-by '' --prune $KEEP 2>/tmp/errors ||
    { echo 'restic forget has failed'; tail -c 1000 /tmp/errors; } >>/dev/termination-log
