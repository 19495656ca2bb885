#!/bin/sh
# upgrades.sh IMAGE: downloads once what takes a Debian 12 of image.sh with our package's dependencies to Debian 13, and
# prints the directory that has apt's lists and archives.
set -eu
image=$1
store=$image-upgrades
exec 9> "${image%/*}/upgrades.lock"
flock 9
if [ ! -d "$store" ]; then
    new=$store.new
    rm -rf "$new"
    mkdir -p "$new/lists/partial" "$new/archives/partial"
    # dpkg's status as if those packages were installed, which spares installing them.
    cp "$image/var/lib/dpkg/status" "$new/status"
    for package in "$image"/var/cache/apt/archives/*.deb; do
        name=$(dpkg-deb --field "$package" Package)
        grep -qxF "Package: $name" "$new/status" || { dpkg-deb --field "$package" && printf 'Status: install ok installed\n\n'; } >> "$new/status"
    done
    echo 'deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main' > "$new/sources.list"
    apt() {
        apt-get -q -y -o Dir::Etc::SourceList="$new/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$new/lists" \
            -o Dir::State::status="$new/status" -o Dir::State::extended_states="$new/states" -o Dir::Cache="$new" \
            -o APT::Sandbox::User=root -o APT::Install-Recommends=false "$@" >&2
    }
    apt update
    apt --download-only full-upgrade
    mv "$new" "$store"
fi
echo "$store"
