// The guard's start-up and main loop. The guard is the parent process of the postmaster, and kills or
// suspends Postgres when its lease, the permission to run as a primary, expires (docs/internals/guard.md).
//
// The guard has one thread, which sleeps until a request or a signal arrives, standby.signal changes, or a
// timer expires.
#define _GNU_SOURCE
#include "clock.h"
#include "connections.h"
#include "guard.h"
#include "log.h"
#include "postgres.h"
#include "socket.h"
#include "suspension.h"
#include "watchdog.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/timerfd.h>
#include <time.h>
#include <unistd.h>

#define REALTIME_PRIORITY 20
/// How often the guard checks that standby.signal still exists, while Postgres runs without a lease.
#define STANDBY_POLL (200 * MILLISECOND)
/// The pause between two rounds of SIGKILL to the remaining Postgres processes.
#define KILL_ROUND_PAUSE (2 * MILLISECOND)
/// After this many rounds of SIGKILL, which take about a second, the guard uses the longer pause below. A
/// process that has survived that long is blocked in the kernel, and stays there for as long as its disk
/// hangs.
#define QUICK_KILL_ROUNDS 500
#define SLOW_KILL_ROUND_PAUSE (50 * MILLISECOND)
#define EXIT_USAGE 64
#define EXIT_LOCKED 75
#define EXIT_SETTINGS 78

/// Begins to kill Postgres, and reports `reason` in the log and to the guard's clients.
static void fence(struct guard *guard, const char *reason) {
    char event[64];
    say(4, "fence: %s (epoch %lu)", reason, (unsigned long)guard->lease.epoch);
    postgres_kill(guard);
    snprintf(event, sizeof event, "fenced reason=%s", reason);
    socket_event(guard, event);
}

/// If the guard notices a deadline this many nanoseconds late, it assumes that the machine was frozen.
#define FROZEN_AFTER (250 * 1000000LL)

/// Kills or suspends Postgres if it may no longer run: its lease has expired, its shutdown takes too long, it
/// has neither a lease nor standby.signal, or the watchdog device is about to reset the machine. Also
/// continues a suspension or a kill that is in progress.
///
/// This function MUST run before each request is read, so that a late renewal cannot extend an expired lease.
static void enforce(struct guard *guard) {
    struct postgres *postgres = &guard->postgres;
    int64_t now = boottime();
    bool expired = guard->lease.epoch != 0 && !guard->lease.suspended && now >= guard->lease.deadline;
    if (expired) {
        bool was_frozen = now - guard->lease.deadline > FROZEN_AFTER;
        guard->ran_until = was_frozen ? guard->checked_at : guard->lease.deadline;
    } else if (guard->lease.epoch != 0 && !guard->lease.suspended) {
        guard->ran_until = 0;
    }
    guard->checked_at = now;
    if (expired && !suspension_begin(guard)) fence(guard, "deadline");
    const char *broken = guard->lease.suspended ? suspension_tend(guard) : NULL;
    if (broken != NULL) fence(guard, broken);
    if (postgres->pid != 0 && postgres->ending != ENDING_KILL) {
        if (postgres->ending == ENDING_STOP && now >= postgres->stop_at) fence(guard, "stop-bound");
        else if (guard->lease.epoch == 0 && !standby_signal_exists(guard)) {
            fence(guard, "standby-signal-missing");
        }
    }
    postgres_settle(guard);
    if (!watchdog_tend(guard)) fence(guard, "watchdog");
    socket_answer_kills(guard);
}

/// Sets the timer to the next time at which `enforce` has something to do.
static void set_timer(struct guard *guard) {
    const struct postgres *postgres = &guard->postgres;
    int64_t now = boottime(), next = INT64_MAX;
    #define NOT_AFTER(time) if ((time) < next) next = (time)
    if (guard->lease.epoch != 0) {
        NOT_AFTER(guard->lease.suspended ? guard->suspension.look_at : guard->lease.deadline);
    }
    if (postgres->pid != 0 && guard->lease.epoch == 0) NOT_AFTER(now + STANDBY_POLL);
    if (postgres->ending == ENDING_STOP) NOT_AFTER(postgres->stop_at);
    if (guard->watchdog.fd >= 0) NOT_AFTER(now + WATCHDOG_PAUSE);
    bool killing = postgres->ending == ENDING_KILL || (postgres->pid != 0 && postgres->reaped);
    bool slowly = postgres->kill_rounds > QUICK_KILL_ROUNDS;
    if (killing) NOT_AFTER(now + (slowly ? SLOW_KILL_ROUND_PAUSE : KILL_ROUND_PAUSE));
    #undef NOT_AFTER
    struct itimerspec setting = {0};
    if (next != INT64_MAX) {
        setting.it_value = (struct timespec){.tv_sec = next / SECOND, .tv_nsec = next % SECOND};
    }
    timerfd_settime(guard->timer, TFD_TIMER_ABSTIME, &setting, NULL);
}

/// Reads and discards everything that is waiting on the non-blocking descriptor `fd`.
static void drain(int fd) {
    char events[4096];
    while (read(fd, events, sizeof events) > 0) {}
}

/// Handles the pending signals. SIGTERM and SIGINT begin a fast shutdown of Postgres, after which the guard
/// exits. If a stopped child has been continued, the next check of a suspended Postgres is due at once.
static void take_signals(struct guard *guard) {
    struct signalfd_siginfo info;
    while (read(guard->signals, &info, sizeof info) == sizeof info) {
        if (info.ssi_signo == SIGCHLD) {
            if (info.ssi_code == CLD_CONTINUED) guard->suspension.look_at = boottime();
            continue;
        }
        say(5, "signal %u: stopping Postgres (fast), then ending", info.ssi_signo);
        guard->terminating = true;
        postgres_stop(guard, SIGINT, guard->options.stop_bound);
    }
}

/// Runs one iteration of the main loop: waits for events, and handles them. If `busy` is true, the caller has
/// more work to do, and this function does not wait.
static void turn(struct guard *guard, bool busy) {
    struct pollfd ready[4 + CONNECTION_LIMIT] = {
        {guard->timer, POLLIN, 0}, {guard->signals, POLLIN, 0}, {guard->inotify, POLLIN, 0},
        {guard->listener, POLLIN, 0}};
    int count = guard->connection_count;
    for (int i = 0; i < count; i++) {
        const struct connection *connection = &guard->connections[i];
        // Answers must be sent in the order of the requests. So nothing is read from a connection whose
        // `kill` request is still waiting for its answer.
        ready[4 + i] = (struct pollfd){connection->fd, connection->kill_answer_by == 0 ? POLLIN : 0, 0};
    }
    if (poll(ready, (nfds_t)(4 + count), busy ? 0 : -1) < 0) return;
    enforce(guard);
    if (ready[0].revents != 0) drain(guard->timer);
    if (ready[1].revents != 0) take_signals(guard);
    if (ready[2].revents != 0) drain(guard->inotify);
    for (int i = count - 1; i >= 0; i--) {
        if (ready[4 + i].revents == 0) continue;
        enforce(guard);
        // The connection is found again by its descriptor, because `enforce` may have closed connections and
        // moved others within the array.
        for (int j = 0; j < guard->connection_count; j++) {
            if (guard->connections[j].fd != ready[4 + i].fd) continue;
            socket_receive(guard, &guard->connections[j]);
            break;
        }
    }
    if (ready[3].revents != 0) socket_accept(guard);
}

/// Makes the guard a subreaper, so that orphaned Postgres processes become its children, and exits if that
/// fails or if /proc does not list children. Also asks for locked memory, real-time scheduling and protection
/// from the OOM killer. An ordinary user may be denied these three, and the guard then runs without them.
static void harden(void) {
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) say(3, "subreaper: %s", strerror(errno)), exit(1);
    if (access("/proc/thread-self/children", R_OK) != 0) say(3, "/proc does not list children"), exit(1);
    bool locked = mlockall(MCL_CURRENT | MCL_FUTURE) == 0;
    struct sched_param priority = {.sched_priority = REALTIME_PRIORITY};
    bool realtime = sched_setscheduler(0, SCHED_FIFO | SCHED_RESET_ON_FORK, &priority) == 0;
    int adjust = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    bool spared = adjust >= 0 && write(adjust, "-1000", 5) == 5;
    if (adjust >= 0) close(adjust);
    prctl(PR_SET_TIMERSLACK, 1);
    static const char *const words[] = {"not permitted", "yes"};
    say(6, "memory locked: %s; real-time: %s; spared by the OOM killer: %s", words[locked], words[realtime],
        words[spared]);
}

/// Takes the lock that keeps a second guard out of the runtime directory, tests the watchdog device, and
/// opens the descriptors that the main loop polls. Exits on any failure.
static void set_up(struct guard *guard) {
    char lock[PATH_MAX];
    snprintf(lock, sizeof lock, "%s/guard.lock", guard->options.runtime_directory);
    int fd = open(lock, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) say(3, "%s: %s", lock, strerror(errno)), exit(1);
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) say(3, "%s: another guard runs", lock), exit(EXIT_LOCKED);
    if (!watchdog_check(&guard->options)) exit(EXIT_SETTINGS);
    int ignored[] = {SIGHUP, SIGUSR1, SIGUSR2, SIGPIPE};
    for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++) signal(ignored[i], SIG_IGN);
    sigset_t taken;
    sigemptyset(&taken);
    sigaddset(&taken, SIGCHLD);
    sigaddset(&taken, SIGTERM);
    sigaddset(&taken, SIGINT);
    sigprocmask(SIG_SETMASK, &taken, NULL);
    harden();
    guard->signals = signalfd(-1, &taken, SFD_CLOEXEC | SFD_NONBLOCK);
    guard->timer = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    guard->inotify = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    if (guard->signals < 0 || guard->timer < 0 || guard->inotify < 0) say(3, "%s", strerror(errno)), exit(1);
    socket_open(guard);
}

static void usage(void) {
    fputs("usage: matriarch-guard --runtime-directory DIR --data-directory DIR --postgres PROGRAM\n"
          "                       [--log FILE] [--stop-bound SECONDS] [--socket-mode OCTAL]\n"
          "                       [--watchdog DEVICE --watchdog-timeout SECONDS]\n", stderr);
    exit(EXIT_USAGE);
}

static struct options read_options(int count, char **arguments) {
    static const struct option known[] = {
        {"runtime-directory", required_argument, NULL, 'r'}, {"data-directory", required_argument, NULL, 'd'},
        {"postgres", required_argument, NULL, 'p'}, {"log", required_argument, NULL, 'l'},
        {"stop-bound", required_argument, NULL, 's'}, {"socket-mode", required_argument, NULL, 'm'},
        {"watchdog", required_argument, NULL, 'w'}, {"watchdog-timeout", required_argument, NULL, 't'}, {0}};
    struct options options = {.stop_bound = 60 * SECOND, .socket_mode = 0600};
    for (int option; (option = getopt_long(count, arguments, "", known, NULL)) != -1;) {
        char *end = "";
        switch (option) {
            case 'r': options.runtime_directory = optarg; break;
            case 'd': options.data_directory = optarg; break;
            case 'p': options.postgres = optarg; break;
            case 'l': options.log_file = optarg; break;
            case 's': options.stop_bound = strtol(optarg, &end, 10) * SECOND; break;
            case 'm': options.socket_mode = (mode_t)strtoul(optarg, &end, 8); break;
            case 'w': options.watchdog = optarg; break;
            case 't': options.watchdog_timeout = strtol(optarg, &end, 10) * SECOND; break;
            default: usage();
        }
        if (*end != 0 || options.stop_bound <= 0 || options.stop_bound > 3600 * SECOND) usage();
    }
    const char *paths[] = {options.runtime_directory, options.data_directory, options.postgres};
    for (int i = 0; i < 3; i++) if (paths[i] == NULL || paths[i][0] != '/') usage();
    if (optind != count || (options.watchdog != NULL && options.watchdog_timeout <= 0)) usage();
    return options;
}

int main(int count, char **arguments) {
    struct guard guard = {.options = read_options(count, arguments), .watchdog.fd = -1};
    set_up(&guard);
    while (!guard.terminating || guard.postgres.pid != 0) {
        enforce(&guard);
        set_timer(&guard);
        turn(&guard, suspension_wake(&guard));
    }
    watchdog_tend(&guard);
    return 0;
}
