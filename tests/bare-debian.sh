#!/bin/sh
# Packs a new Debian server's disk, with only sudo, SSH, openssl and curl: bare-debian.sh FILE.tar
#
# It has this machine's release, so that it can install the package that is built here. Needs root.
set -eu
tree=$(mktemp -d "${TMPDIR:-/var/tmp}/insi-bare-debian.XXXXXX")
trap 'rm -rf --one-file-system "$tree"' EXIT
trap 'exit 1' HUP INT TERM
chmod 0755 "$tree"
# shellcheck source=/dev/null
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")

"$(dirname "$0")/../packaging/bootstrap.sh" "$suite" "$tree"
printf '#!/bin/sh\nexit 101\n' >"$tree/usr/sbin/policy-rc.d" # no service starts on this machine
chmod 0755 "$tree/usr/sbin/policy-rc.d"
{
    apt-config dump --format '%f "%v";%n' --no-empty Acquire::http::Proxy Acquire::https::Proxy
    echo 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false";'
} >"$tree/etc/apt/apt.conf.d/tests"
cp /etc/hosts "$tree/etc"
export DEBIAN_FRONTEND=noninteractive
chroot "$tree" apt-get install -qq sudo openssh-server openssl curl >/dev/null
tar -cf "$1" -C "$tree" .
