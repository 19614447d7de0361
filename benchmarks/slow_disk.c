/* A library for LD_PRELOAD that delays every sync of a process, including those of SQLite.
 *
 * The delay applies while the file $SLOW_DISKS/PID exists. Each delayed sync appends a byte to it.
 */
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%d", getenv("SLOW_DISKS"), getpid());
    int marker = open(path, O_WRONLY | O_APPEND);
    if (marker >= 0) {
        dprintf(marker, ".");
        close(marker);
        usleep(DELAY_MS * 1000);
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }

int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
