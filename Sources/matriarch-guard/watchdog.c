// Controls the optional watchdog device, which resets the machine if the guard hangs or dies while Postgres
// may accept writes (docs/internals/guard.md, "The watchdog").
#define _GNU_SOURCE
#include "watchdog.h"

#include "clock.h"
#include "log.h"
#include "survivors.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/major.h>
#include <linux/watchdog.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/// How long before the device would reset the machine the guard begins to kill Postgres.
#define KILL_TIME (500 * MILLISECOND)
/// The highest value that the setting watchdog_timeout allows, in seconds.
#define LONGEST_TIMEOUT 52
/// The device number of /dev/watchdog, which is an alias of /dev/watchdog0.
#define LEGACY_DEVICE makedev(MISC_MAJOR, 130)

/// Returns why `device` cannot be used, or NULL if it is a watchdog whose timer can be stopped. This check
/// reads sysfs and does not open the device, because opening a watchdog starts its timer.
static const char *unusable(const char *device) {
    struct stat status;
    if (stat(device, &status) != 0) return strerror(errno);
    char path[64] = "/sys/class/watchdog/watchdog0/nowayout", nowayout = 0;
    if (status.st_rdev != LEGACY_DEVICE) {
        snprintf(path, sizeof path, "/sys/dev/char/%u:%u/nowayout", major(status.st_rdev), minor(status.st_rdev));
    }
    int fd = S_ISCHR(status.st_mode) ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    bool known = fd >= 0 && read(fd, &nowayout, 1) == 1;
    if (fd >= 0) close(fd);
    if (!known) return "it is not a watchdog that /sys/class/watchdog describes";
    return nowayout == '0' ? NULL : "it can't be stopped: load its driver with nowayout=0";
}

/// Stops the device's timer and closes the device. Writing "V" before closing is the kernel's "magic close".
static void stop(int fd) {
    if (write(fd, "V", 1) != 1) say(3, "the watchdog is not stopped: %s", strerror(errno));
    close(fd);
}

/// Sets the device's timeout, and returns whether the device accepted exactly `seconds`. Setting the timeout
/// also counts as a keepalive.
static bool set_timeout(int fd, int seconds) {
    int granted = seconds;
    return ioctl(fd, WDIOC_SETTIMEOUT, &granted) == 0 && granted == seconds;
}

/// Returns the shortest timeout of at least `seconds` that the device supports, and leaves the device set to
/// that timeout. Returns 0 if the device supports none up to `LONGEST_TIMEOUT`.
static int least_timeout(int fd, int seconds) {
    int fixed = 0;
    for (int tried = seconds; tried <= LONGEST_TIMEOUT; tried++) if (set_timeout(fd, tried)) return tried;
    return ioctl(fd, WDIOC_GETTIMEOUT, &fixed) == 0 && fixed >= seconds && fixed <= LONGEST_TIMEOUT ? fixed : 0;
}

bool watchdog_check(const struct options *options) {
    if (options->watchdog == NULL) return true;
    const char *why = unusable(options->watchdog);
    int fd = why == NULL ? open(options->watchdog, O_WRONLY | O_CLOEXEC) : -1;
    if (why == NULL && fd < 0) why = errno == EBUSY ? "another program uses it" : strerror(errno);
    if (why != NULL) {
        say(3, "watchdog_device = '%s': %s", options->watchdog, why);
        return false;
    }
    int wanted = (int)(options->watchdog_timeout / SECOND), least = least_timeout(fd, wanted);
    stop(fd);
    if (least == 0) say(3, "watchdog_device = '%s': its timeout is longer than any lease", options->watchdog);
    else if (least != wanted) {
        say(3, "watchdog_device = '%s': it has no timeout of %d s: set watchdog_timeout = %ds. "
            "matriarchd --check-config then names the lease_duration that it needs", options->watchdog, wanted, least);
    }
    return least == wanted;
}

refusal watchdog_open(struct guard *guard, int64_t deadline) {
    const struct options *options = &guard->options;
    if (options->watchdog == NULL || guard->watchdog.fd >= 0) return NULL;
    int64_t now = boottime();
    if (now + options->watchdog_timeout > deadline) return "watchdog the lease ends within its timeout";
    int fd = unusable(options->watchdog) == NULL ? open(options->watchdog, O_WRONLY | O_CLOEXEC) : -1;
    if (fd < 0) return "watchdog its device cannot be opened";
    int seconds = (int)(options->watchdog_timeout / SECOND);
    if (least_timeout(fd, seconds) != seconds) {
        stop(fd);
        return "watchdog its timeout cannot be set";
    }
    guard->watchdog = (struct watchdog){.fd = fd, .fed_at = now, .deadline = deadline};
    say(6, "the watchdog runs");
    return NULL;
}

bool watchdog_tend(struct guard *guard) {
    struct watchdog *watchdog = &guard->watchdog;
    const struct postgres *postgres = &guard->postgres;
    if (watchdog->fd < 0) return true;
    bool killing = postgres->ending == ENDING_KILL;
    // The device is not needed once Postgres is gone, or is known to be a standby. Only a kill clears the
    // lease of a Postgres that may be a primary, so no lease (epoch 0) and no kill means a standby.
    if (postgres->pid == 0 || (guard->lease.epoch == 0 && !killing)) {
        stop(watchdog->fd);
        watchdog->fd = -1;
        say(6, "the watchdog is stopped");
        return true;
    }
    if (guard->lease.epoch != 0) watchdog->deadline = guard->lease.deadline;
    int64_t now = boottime(), timeout = guard->options.watchdog_timeout;
    if (now - watchdog->fed_at >= WATCHDOG_PAUSE) {
        // A keepalive is safe if the reset that it postpones would still come by the lease's deadline.
        bool covered = now + timeout <= watchdog->deadline;
        // A keepalive is also safe when Postgres is "doomed": all of its processes are exiting or have
        // SIGKILL pending, and cannot write again. This avoids a reset while a large server takes time to
        // exit.
        if (!covered && !postgres->doomed) postgres_examine(guard);
        if ((covered || postgres->doomed) && write(watchdog->fd, "", 1) == 1) watchdog->fed_at = now;
    }
    return killing || now < watchdog->fed_at + timeout - KILL_TIME;
}
