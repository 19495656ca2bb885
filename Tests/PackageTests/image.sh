#!/bin/sh
# image.sh DIRECTORY: makes a bare Debian 12 with systemd, once; prints where it is. Machines of tests have no way to
# the internet, so the packages that ours wants lie there downloaded, and none of them is installed.
set -eu
store=$1
image=$store/debian-12-$(sha256sum "$0" | cut -c 1-8)
mkdir -p "$store"
exec 9> "$store/lock"
flock 9
if [ ! -d "$image" ]; then
    new=$store/new
    rm -rf "$store"/new "$store"/debian-12-*
    debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,procps,iproute2 bookworm "$new" \
        http://deb.debian.org/debian >&2
    echo 'APT::Get::Assume-Yes "true";' > "$new/etc/apt/apt.conf.d/tests"
    echo force-unsafe-io > "$new/etc/dpkg/dpkg.cfg.d/tests"
    cp /etc/resolv.conf "$new/etc/"
    chroot "$new" apt-get clean
    chroot "$new" apt-get update >&2
    chroot "$new" apt-get install --download-only postgresql-15 pgbackrest ca-certificates libmicrohttpd12 libyaml-0-2 libpq5 libssl3 libsystemd0 >&2
    chroot "$new" sh -c 'cd /var/cache/apt/archives && apt-get download tini' >&2
    : > "$new/etc/machine-id"
    mv "$new" "$image"
fi
echo "$image"
