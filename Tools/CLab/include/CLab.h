// The system calls that only the laboratory makes, and that Swift cannot make itself.
#pragma once

/// A socket for every frame that comes in at `interface` of a network namespace, and to send frames out of it;
/// each begins with a virtio_net_hdr, which keeps segments that the card would have split. -1 and errno.
int clab_packet_socket(const char *namespace_path, const char *interface);

/// Has the ext4 at `path` stop at once, like a disk without power: what was not synced never gets there, and
/// whoever reads or writes gets an error. 0, or -1 and errno.
int clab_shut_down_filesystem(const char *path);
