// Starts Postgres as a child of the guard, and shuts it down or kills it so that none of its processes is
// left.
#define _GNU_SOURCE
#include "postgres.h"

#include "clock.h"
#include "connections.h"
#include "lease.h"
#include "log.h"
#include "processes.h"
#include "watchdog.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/// How long processes may outlive the postmaster before the guard reports them to the agent (matriarchd). The
/// processes of a small server are gone within this time.
#define ORPHAN_TIME (100 * MILLISECOND)

static void data_path(const struct guard *guard, const char *name, char path[static PATH_MAX]) {
    snprintf(path, PATH_MAX, "%s/%s", guard->options.data_directory, name);
}

static bool data_file_exists(const struct guard *guard, const char *name) {
    char path[PATH_MAX];
    data_path(guard, name, path);
    return access(path, F_OK) == 0;
}

bool standby_signal_exists(const struct guard *guard) { return data_file_exists(guard, "standby.signal"); }

bool postgres_is_standby(const struct guard *guard) {
    struct stat status;
    // A promotion unlinks standby.signal before the first write. Somebody may have created the file again
    // since, so the guard also checks that the file which it opened at the start is still linked.
    return guard->postgres.as_standby && standby_signal_exists(guard) && !data_file_exists(guard, "promote")
        && fstat(guard->postgres.signal_fd, &status) == 0 && status.st_nlink > 0;
}

/// Returns the PID of a Postgres process whose working directory is the data directory, or 0 if there is
/// none. The guard calls this before it starts Postgres, so somebody else has started any such process.
static pid_t find_foreign(const struct guard *guard) {
    struct stat data, working;
    if (stat(guard->options.data_directory, &data) != 0) return 0;
    DIR *processes = opendir("/proc");
    if (processes == NULL) return 0;
    pid_t found = 0;
    for (struct dirent *entry; found == 0 && (entry = readdir(processes)) != NULL;) {
        char path[64], program[PATH_MAX];
        pid_t pid = atoi(entry->d_name);
        if (pid <= 0) continue;
        snprintf(path, sizeof path, "/proc/%d/cwd", pid);
        if (stat(path, &working) != 0) continue;
        if (working.st_dev != data.st_dev || working.st_ino != data.st_ino) continue;
        snprintf(path, sizeof path, "/proc/%d/exe", pid);
        ssize_t length = readlink(path, program, sizeof program - 1);
        program[length < 0 ? 0 : length] = 0;
        const char *name = strrchr(program, '/');
        if (name != NULL && strncmp(name, "/postgres", 9) == 0) found = pid;
    }
    closedir(processes);
    return found;
}

/// Takes a flock on the data directory itself, as every part of Matriarch does that changes the directory.
/// Refuses if another process holds the lock, or if a Postgres that this guard did not start runs in the
/// directory.
static refusal lock_data_directory(struct guard *guard) {
    static char foreign[64];
    int fd = open(guard->options.data_directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return "data-directory it cannot be opened";
    bool locked = flock(fd, LOCK_EX | LOCK_NB) == 0;
    refusal why = locked ? NULL : "locked another process holds the data directory";
    pid_t pid = why == NULL ? find_foreign(guard) : 0;
    if (pid != 0) {
        snprintf(foreign, sizeof foreign, "foreign process %d is no Postgres of this guard", pid);
        why = foreign;
    }
    if (why != NULL) close(fd);
    else guard->postgres.lock_fd = fd;
    return why;
}

/// Removes postmaster.pid if its PID belongs to a running process. The caller has checked that no Postgres
/// runs in the data directory, so the file is stale and the PID has been reused. Postgres would mistake that
/// process for a postmaster, and refuse to start.
static void forget_old_number(const struct guard *guard) {
    char path[PATH_MAX], text[32] = "";
    data_path(guard, "postmaster.pid", path);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return;
    ssize_t count = read(fd, text, sizeof text - 1);
    close(fd);
    pid_t pid = count > 0 ? atoi(text) : 0;
    if (pid <= 0 || kill(pid, 0) != 0 || unlink(path) != 0) return;
    say(5, "removed an old postmaster.pid: its number %d is another process's now", pid);
}

/// Executes Postgres in the child after the fork, and never returns. Postgres gets default signal handling
/// and the normal OOM score, and the kernel kills the postmaster if the guard dies.
static void become_postgres(const struct guard *guard, pid_t parent, char **fields, int count) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(127);
    setsid();
    sigset_t none;
    sigemptyset(&none);
    for (int number = 1; number < NSIG; number++) signal(number, SIG_DFL);
    sigprocmask(SIG_SETMASK, &none, NULL);
    const char *arguments[count + 4];
    int used = 0;
    arguments[used++] = guard->options.postgres;
    arguments[used++] = "-D";
    arguments[used++] = guard->options.data_directory;
    for (int i = 0; i < count; i++) {
        if (fields[i][0] == 'e') putenv(fields[i] + 1);
        else arguments[used++] = fields[i] + 1;
    }
    arguments[used] = NULL;
    // If PG_OOM_ADJUST_FILE is set, the postmaster keeps the guard's protection from the OOM killer, and its
    // children reset their own scores. Otherwise the protection is dropped here.
    int adjust = getenv("PG_OOM_ADJUST_FILE") ? -1 : open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    if (adjust >= 0 && write(adjust, "0", 1) != 1) say(4, "oom_score_adj of Postgres: %s", strerror(errno));
    // The agent (matriarchd) sets MATRIARCH_START_LOG to get the output of one start in a separate file, from
    // which it reads why Postgres does not start.
    const char *log_file = getenv("MATRIARCH_START_LOG");
    if (log_file == NULL) log_file = guard->options.log_file;
    if (log_file != NULL) {
        int log = open(log_file, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
        if (log < 0) say(3, "%s: %s", log_file, strerror(errno)), _exit(127);
        dup2(log, STDOUT_FILENO);
        dup2(log, STDERR_FILENO);
    }
    execv(guard->options.postgres, (char **)arguments);
    say(3, "%s: %s", guard->options.postgres, strerror(errno));
    _exit(127);
}

refusal postgres_start(struct guard *guard, bool standby, char **fields, int count) {
    struct postgres *postgres = &guard->postgres;
    if (postgres->pid != 0) return "running Postgres runs already";
    if (guard->terminating) return "terminating the guard is about to end";
    if (access(guard->options.postgres, X_OK) != 0) return "program Postgres cannot be executed";
    if (standby && !standby_signal_exists(guard)) return "standby-signal standby.signal is missing";
    if (!standby && guard->lease.epoch == 0) return "unarmed a primary needs an armed epoch";
    if (!standby && standby_signal_exists(guard)) return "standby-signal standby.signal is there";
    refusal why = lock_data_directory(guard);
    if (why != NULL) return why;
    forget_old_number(guard);
    why = guard->lease.epoch == 0 ? NULL : watchdog_open(guard, guard->lease.deadline);
    if (why != NULL) {
        close(postgres->lock_fd);
        return why;
    }
    char path[PATH_MAX];
    data_path(guard, "standby.signal", path);
    int signal_fd = standby ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (standby) inotify_add_watch(guard->inotify, path, IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF);
    pid_t parent = getpid(), pid = fork();
    if (pid == 0) become_postgres(guard, parent, fields, count);
    if (pid < 0) {
        close(postgres->lock_fd);
        if (signal_fd >= 0) close(signal_fd);
        return "fork no process can be made";
    }
    *postgres = (struct postgres){
        .pid = pid, .as_standby = standby, .signal_fd = signal_fd, .lock_fd = postgres->lock_fd};
    process_stat(pid, STAT_START_TICKS, &postgres->start_ticks);
    say(5, "started Postgres %d as %s", pid, standby ? "standby" : "primary");
    return NULL;
}

void postgres_stop(struct guard *guard, int signal_number, int64_t bound) {
    struct postgres *postgres = &guard->postgres;
    if (postgres->pid == 0 || postgres->ending == ENDING_KILL) return;
    // A suspended Postgres is killed instead. If it were resumed for a clean shutdown, it would run the
    // statements that clients have sent meanwhile, although its lease has expired.
    if (guard->lease.suspended) {
        postgres_kill(guard);
        return;
    }
    int64_t stop_at = boottime() + bound;
    // A second stop request may bring the time of the kill forward, but never postpones it.
    if (postgres->ending == ENDING_NONE || stop_at < postgres->stop_at) postgres->stop_at = stop_at;
    postgres->ending = ENDING_STOP;
    if (!postgres->reaped) kill(postgres->pid, signal_number);
}

static void kill_one(pid_t pid) { kill(pid, SIGKILL); }

static void kill_family(pid_t pid) {
    each_child(pid, kill_one);
    kill(pid, SIGKILL);
}

/// Sends SIGKILL to the guard's children and grandchildren. The guard is a subreaper, so a deeper descendant
/// becomes its child when that descendant's parent dies, and a later call kills it.
static void kill_round(struct guard *guard) {
    // The postmaster is stopped first, so that it can neither fork nor reap children. The PIDs of its
    // children then cannot be reused, and SIGKILL cannot reach an unrelated process.
    if (!guard->postgres.reaped) kill(guard->postgres.pid, SIGSTOP);
    each_child(getpid(), kill_family);
    guard->postgres.kill_rounds++;
}

void postgres_kill(struct guard *guard) {
    lease_disarm(&guard->lease);
    if (guard->postgres.pid == 0 || guard->postgres.ending == ENDING_KILL) return;
    guard->postgres.ending = ENDING_KILL;
    kill_round(guard);
}

/// Records that no Postgres process is left, unlocks the data directory, and notifies the guard's clients.
static void proven_dead(struct guard *guard) {
    struct postgres *postgres = &guard->postgres;
    bool killed = postgres->ending == ENDING_KILL;
    postgres->pid = 0;
    postgres->doomed = false;
    postgres->ending = ENDING_NONE;
    if (killed) postgres->killed_at = boottime();
    if (postgres->signal_fd >= 0) close(postgres->signal_fd);
    close(postgres->lock_fd);
    say(5, "Postgres %s; nothing of it is left (exit %d)", killed ? "killed" : "exited", postgres->exit_code);
    socket_event(guard, killed ? "killed" : "exited");
}

void postgres_settle(struct guard *guard) {
    struct postgres *postgres = &guard->postgres;
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid != postgres->pid || postgres->reaped) continue;
        postgres->reaped = postgres->has_exited = true;
        postgres->exit_code = WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
        postgres->exited_at = boottime();
    }
    if (postgres->pid == 0) return;
    if (postgres->reaped && pid < 0 && errno == ECHILD) proven_dead(guard);
    // Processes are also killed after the postmaster has exited by itself, because backends that it leaves
    // behind could continue to commit.
    else if (postgres->reaped || postgres->ending == ENDING_KILL) kill_round(guard);
    bool orphaned = postgres->pid != 0 && postgres->reaped && postgres->ending == ENDING_NONE;
    if (!orphaned || postgres->orphans_told || boottime() < postgres->exited_at + ORPHAN_TIME) return;
    postgres->orphans_told = true;
    socket_event(guard, "fenced reason=orphans");
}
