/* A library for LD_PRELOAD that delays every sync of a process, including those of SQLite.
 *
 * The delay applies while the file $SLOW_DISKS/PID exists. Each delayed sync appends a byte to it.
 * A file also covers the children of its process, because PostgreSQL syncs in those.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int open_marker(pid_t pid) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%d", getenv("SLOW_DISKS"), pid);
    return open(path, O_WRONLY | O_APPEND);
}

static int delayed(long call, int descriptor) {
    int marker = open_marker(getpid());
    if (marker < 0) marker = open_marker(getppid());
    if (marker >= 0) {
        dprintf(marker, ".");
        close(marker);
        /* PostgreSQL's processes signal each other, which must not shorten the delay. */
        struct timespec left = {DELAY_US / 1000000, DELAY_US % 1000000 * 1000};
        while (nanosleep(&left, &left) < 0 && errno == EINTR) continue;
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
