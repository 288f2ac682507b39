#!/bin/sh
# Makes a bare Debian from this machine's mirror: bootstrap.sh SUITE FOLDER
#
# Needs root. What debootstrap mounts ends with its namespace.
set -eu
suite=$1 tree=$2

eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
export http_proxy https_proxy
mirror=$("$(dirname "$0")/deps.sh" mirrors | head -n 1)
mkdir -p "$tree/etc/dpkg/dpkg.cfg.d"
echo force-unsafe-io >"$tree/etc/dpkg/dpkg.cfg.d/unsafe-io"
unshare --mount --propagation private debootstrap --variant=minbase "$suite" "$tree" \
    "${mirror:?apt has no mirror}" >"$tree/log" 2>&1 || { tail -n 20 "$tree/log" >&2 && exit 1; }
rm "$tree/log" "$tree"/var/cache/apt/archives/*.deb
