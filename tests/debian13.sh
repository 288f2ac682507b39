#!/bin/sh
# Tries this source tree on a bare Debian 13, which debootstrap makes from this machine's mirror.
# It runs the README's two commands, and builds, installs and purges the package.
#
# Needs root, and the venv that make names in INSI_TEST_VENV. All mounts and processes live in
# namespaces, which end before the tree is removed.
set -eu
cd "$(dirname "$0")/.."
tree=${1:-}
# The package names no licence and no maintainer's address yet.
owners_tags=no-copyright-file,bogus-mail-host,bogus-mail-host-in-debian-changelog

if [ -z "$tree" ]; then
    [ "$(id -u)" = 0 ] || { echo "only root can make a tree of Debian 13" >&2 && exit 1; }
    tree=$(mktemp -d "${TMPDIR:-/var/tmp}/insi-debian13.XXXXXX")
    trap 'rm -rf --one-file-system "$tree"' EXIT
    trap 'exit 1' HUP INT TERM
    chmod 0755 "$tree"
    unshare --mount --propagation private --pid --fork --kill-child --mount-proc \
        tests/debian13.sh "$tree"
    exit
fi
[ $$ = 1 ] || exit 2
trap 'exit 1' HUP INT TERM

# Runs a line of shell in the copy of the sources, as root in a new terminal would. After a
# mere chroot, tests that make mount namespaces would find wrong paths in /proc/self/exe.
# shellcheck disable=SC2016 # the inner shell expands the arguments
inside() {
    echo "+ $1"
    ${launcher:-} unshare --mount sh -ec 'cd "$0"; pivot_root . mnt; umount -l /mnt; exec "$@"' \
        "$tree" env -i -C /root/insi HOME=/root LANG=C.UTF-8 WERROR="${WERROR:-}" \
        CC=clang-22 INSI_TEST_VENV="$INSI_TEST_VENV" \
        PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive http_proxy="${http_proxy:-}" \
        https_proxy="${https_proxy:-}" no_proxy="${no_proxy:-}" sh -ec "$1" </dev/null
}

make_tree() {
    eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
    export http_proxy https_proxy
    mount --bind "$tree" "$tree" # pivot_root needs a mount
    packaging/bootstrap.sh trixie "$tree"
    mount -t proc proc "$tree/proc"
    mount --rbind /sys "$tree/sys"
    mount --rbind /dev "$tree/dev"
    mount -t tmpfs tmpfs "$tree/dev/shm"
    cp /etc/hosts "$tree/etc"
    mkdir "$tree/root/insi"
    tar -c --sparse --anchored --exclude=./.git --exclude='./build*' --exclude=./insi-data . |
        tar -x -C "$tree/root/insi"
    # Debian 13 has no Python 3.15, so the tests get this machine's.
    python=$("$INSI_TEST_VENV/bin/python" -c 'import sys; print(sys.base_prefix)')
    for folder in "$python" "$INSI_TEST_VENV"; do
        mount --mkdir --bind "$folder" "$tree$folder"
    done
    inside 'apt-get install -qq -y make gcc >/dev/null'
    inside 'CC=gcc make 2>&1 | grep CC=clang-22'
}

# The tree shares this machine's network, so its nodes get a loopback address of their own.
start_three_nodes() {
    address=127.13.$(shuf -i 1-254 -n 1).$(shuf -i 1-254 -n 1)
    inside "sed 's/127\\.0\\.0\\.1/$address/; s/: localhost/: $address/' -i.orig cluster.yaml.example
        make run >run.log 2>&1 &
        until grep -qs 'Three nodes are ready' run.log; do
            kill -0 \$! 2>/dev/null || { cat run.log; exit 1; }
            sleep 0.2
        done
        insic='build/insic --config cluster.yaml.example --root'
        \$insic set greeting hello
        [ \"\$(\$insic --target node2 get greeting)\" = hello ]
        kill \$!
        wait \$! || true
        mv cluster.yaml.example.orig cluster.yaml.example"
}

make_tree
start_three_nodes
inside 'make test'
inside 'make deb && apt-get install -qq -y ./build/insi_*.deb >/dev/null'
inside "apt-get install -qq -y --no-install-recommends lintian >/dev/null
    lintian --fail-on error,warning --suppress-tags $owners_tags build/insi_*.deb"
launcher='unshare --net'
inside 'ip link set lo up; cd /; /etc/init.d/insi restart; insic --root set greeting hello
    /etc/init.d/insi stop; apt-get purge -qq -y insi; [ ! -e /var/lib/insi ]'
