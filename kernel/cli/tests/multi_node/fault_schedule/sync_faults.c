// A library for LD_PRELOAD that makes syncs slow or lets them fail, while the file $SYNC_FAULT exists. The file holds a part
// of the paths that are affected, a delay in milliseconds, and an error number or 0. A negative delay lasts until
// the file is removed.
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_with_fault(long call, int fd) {
    FILE *fault = fopen(getenv("SYNC_FAULT"), "re");
    if (!fault) return syscall(call, fd);
    char part[64], link[32], path[4096] = "";
    int millis, error;
    int fields = fscanf(fault, "%63s %d %d", part, &millis, &error);
    fclose(fault);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (fields != 3 || readlink(link, path, sizeof path - 1) < 0 || !strstr(path, part)) return syscall(call, fd);
    if (error) {
        errno = error;
        return -1;
    }
    if (millis < 0) {
        while (access(getenv("SYNC_FAULT"), F_OK) == 0) usleep(10000);
        return syscall(call, fd);
    }
    // Only one sync is slow, and the test sees that it has ended.
    usleep(millis * 1000);
    unlink(getenv("SYNC_FAULT"));
    return syscall(call, fd);
}

int fsync(int fd) { return sync_with_fault(SYS_fsync, fd); }

int fdatasync(int fd) { return sync_with_fault(SYS_fdatasync, fd); }
