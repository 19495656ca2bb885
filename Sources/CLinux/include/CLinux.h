// C functions for the Linux features that Swift cannot use directly: calls that glibc declares only with
// _GNU_SOURCE, macros, and the code that runs between fork and exec.
#pragma once

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/timerfd.h>
#include <sys/types.h>
#include <sys/un.h>
#include <time.h>

/// Accepts a connection as a non-blocking, close-on-exec socket, by calling accept4.
int clinux_accept(int listener, struct sockaddr *address, socklen_t *length);
/// Creates a close-on-exec pipe. `ends[0]` is the read end.
int clinux_pipe(int ends[2]);
int clinux_memory_file(void);
/// Configures malloc. Each block of at least `mapped_from_bytes` gets its own mmap, so that free returns the
/// block to the kernel. All threads share at most `arenas` arenas.
void clinux_limit_heap(int mapped_from_bytes, int arenas);
/// Releases the free pages of all malloc arenas to the kernel.
void clinux_trim_heap(void);
int clinux_pidfd_open(pid_t pid);
int clinux_pidfd_send_signal(int pidfd, int signal_number);
/// Gets the PID and user ID of the process at the other end of a Unix socket, as recorded when the connection
/// was made. Returns 0, or -1 with errno set.
int clinux_peer_credentials(int fd, pid_t *pid, uid_t *uid);
/// These two functions return the major and minor number of a device. /proc/locks identifies devices by these
/// numbers.
unsigned clinux_device_major(dev_t device);
unsigned clinux_device_minor(dev_t device);

/// Returns whether a TCP connection has sent at least `times` retransmissions or probes in a row without
/// getting an answer.
bool clinux_is_unanswered(int fd, unsigned times);

/// Sets the name of the calling thread. The kernel keeps at most 15 bytes of the name.
void clinux_name_thread(const char *name);
/// Gives the calling thread the real-time policy SCHED_RR at `priority`. Its children do not inherit the
/// policy. Returns -1 with errno set if the change is not allowed.
int clinux_realtime_thread(int priority);
/// Calls pthread_create so that the new thread starts with all signals blocked. Returns 0 on success, or an
/// errno value.
int clinux_start_thread(pthread_t *thread, size_t stack_bytes, void *(*body)(void *), void *argument);
/// Returns the kernel's ID of the calling thread, which is unique for as long as the thread exists.
pid_t clinux_thread_id(void);

/// Describes the program that `clinux_spawn` starts. A descriptor of -1 connects that standard stream to
/// /dev/null.
struct clinux_command {
    const char *executable;
    char *const *arguments;
    char *const *environment;
    const char *directory;
    int standard_input, standard_output, standard_error;
    int death_signal;
    bool detached, own_session;
};

/// The result of `clinux_spawn`: either success, or the step that failed. After a failure, errno holds the
/// cause.
enum clinux_spawn_step {
    clinux_spawn_ok, clinux_spawn_fork, clinux_spawn_directory, clinux_spawn_descriptors,
    clinux_spawn_parent_gone, clinux_spawn_exec,
};

/// Starts `command` in its own process group, and also in a new session if `detached` or `own_session` is
/// set. The program gets default signal handlers, an empty signal mask, and no descriptors above 2.
///
/// Returns clinux_spawn_ok after the exec has succeeded. Otherwise returns the step that failed, with errno
/// set, and leaves no child process behind. `pidfd` is -1 if a detached program exited before its pidfd could
/// be opened. The kernel sends `death_signal` when the calling *thread* exits, even if the process continues.
enum clinux_spawn_step clinux_spawn(const struct clinux_command *command, pid_t *pid, int *pidfd);

/// Returns 1 if a time service such as NTP or PTP keeps the system clock synchronized, and 0 if not. Returns
/// -1 if the kernel cannot be queried.
int clinux_is_clock_kept(void);

/// Reaps the child behind `pidfd` without blocking. Returns 1 if the child has exited, and sets `code` to the
/// exit status or the negated signal number. Returns 0 if the child is still running, or -1 with errno set on
/// an error.
int clinux_reap(int pidfd, int *code);
