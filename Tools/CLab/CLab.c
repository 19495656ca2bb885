#define _GNU_SOURCE
#include "CLab.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/types.h>
#include <net/if.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

static int bound_packet_socket(const char *interface) {
    int on = 1;
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, htons(ETH_P_ALL));
    if (fd < 0) return -1;
    struct sockaddr_ll address = {
        .sll_family = AF_PACKET,
        .sll_protocol = htons(ETH_P_ALL),
        .sll_ifindex = (int)if_nametoindex(interface),
    };
    if (address.sll_ifindex && !setsockopt(fd, SOL_PACKET, PACKET_VNET_HDR, &on, sizeof on) &&
        !setsockopt(fd, SOL_PACKET, PACKET_IGNORE_OUTGOING, &on, sizeof on) &&
        !bind(fd, (struct sockaddr *)&address, sizeof address))
        return fd;
    int code = errno;
    close(fd);
    errno = code;
    return -1;
}

int clab_packet_socket(const char *namespace_path, const char *interface) {
    int fd = -1, code;
    int there = open(namespace_path, O_RDONLY | O_CLOEXEC);
    int here = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    if (there >= 0 && here >= 0 && !setns(there, CLONE_NEWNET)) {
        fd = bound_packet_socket(interface);
        code = errno;
        // A thread that can't go back must not go on in the wrong network.
        if (setns(here, CLONE_NEWNET)) abort();
        errno = code;
    }
    code = errno;
    if (there >= 0) close(there);
    if (here >= 0) close(here);
    errno = code;
    return fd;
}

int clab_shut_down_filesystem(const char *path) {
    // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH, which no header of the C library has.
    const unsigned long request = _IOR('X', 125, __u32);
    __u32 without_flushing = 2;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return -1;
    int result = ioctl(fd, request, &without_flushing), code = errno;
    close(fd);
    errno = code;
    return result;
}
