#!/bin/sh
# Puts the source of a library into a folder, for systems that lack the release which INSI needs:
# source.sh h2o|lmdb FOLDER [GIVEN]
#
# The source is Debian's, with Debian's patches. apt fetches it from this machine's mirror, which
# needs no root and changes nothing. GIVEN is a folder with the two archives, or an unpacked tree.
set -eu
library=$1 folder=$2 given=${3:-}
# `header`, `licence` and `parts` are paths in the tree.
case $library in
h2o) # of Debian 12
    needed='h2o 2.2.5' variable=H2O_SRC pool=pool/main/h/h2o
    upstream=h2o_2.2.5+dfsg2.orig.tar.xz
    upstream_sum=a46894bd85da6528d4ad90ce0443b48118718296175061a1a1156e9e3af60a0d
    debian=h2o_2.2.5+dfsg2-7.debian.tar.xz
    debian_sum=cdac721373a73bd6a94707cfa90ea0ac25cf33898727f7137dd9acdb351f2964
    header=include/h2o.h licence=LICENSE
    parts='include lib deps/cloexec deps/golombset deps/klib deps/libgkc deps/libyrmcds
        deps/picohttpparser deps/ssl-conservatory deps/yoml'
    ;;
lmdb) # of Debian 13
    needed='LMDB 0.9' variable=LMDB_SRC pool=pool/main/l/lmdb
    upstream=lmdb_0.9.31.orig.tar.gz
    upstream_sum=d35d4f6f46313d62fd342c9dcbf574432919ce5e802d2b6cbe2ebd549821e5c4
    debian=lmdb_0.9.31-1.debian.tar.xz
    debian_sum=926309e655186f7107c70b7b2d5020215aefd08b0902b1c8282e123c9584080a
    parts=libraries/liblmdb
    header=$parts/lmdb.h licence=$parts/LICENSE
    ;;
*) exit 2 ;;
esac
sums="$upstream_sum  $upstream
$debian_sum  $debian"
apt_helper=/usr/lib/apt/apt-helper

fail() {
    cat >&2 <<END
$1
INSI needs $needed. Download these two files, here or on another machine, from any Debian mirror:
  debian/$pool/$upstream
  debian/$pool/$debian
Put them into a folder, and run make with $variable=folder.
Or run make tarball on Debian: that archive runs on any Linux (docs/operations/install.md).
END
    exit 1
}

download() {
    for mirror in $("$(dirname "$0")/deps.sh" mirrors); do
        $apt_helper download-file "$mirror$pool/$1" "$archives/$1" "SHA256:$2" \
            >>"$work/log" 2>&1 && return
    done
    grep '^E:' "$work/log" >&2 || true
    fail "cannot fetch $1 from the mirrors of this machine; only Debian's have it"
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
archives=${given:-$work}
tree=$work/tree

if [ -z "$given" ]; then
    if ! command -v apt-get >/dev/null || [ ! -x $apt_helper ]; then
        fail "this machine has neither $needed, nor apt to fetch its source"
    fi
    : >"$work/log"
    echo "$sums" | while read -r sum name; do download "$name" "$sum"; done
fi

if [ -f "$archives/$header" ]; then
    tree=$archives
elif [ -f "$archives/$upstream" ] && [ -f "$archives/$debian" ]; then
    echo "$sums" | (cd "$archives" && sha256sum --check --quiet >&2) ||
        fail "an archive in $archives does not have the expected SHA-256"
    mkdir "$tree"
    tar -x --no-same-owner -f "$archives/$upstream" -C "$tree" --strip-components=1
    tar -x --no-same-owner -f "$archives/$debian" -C "$tree"
    while read -r name; do
        patch -s -p1 -d "$tree" -i "debian/patches/$name"
    done <"$tree/debian/patches/series"
else
    fail "$variable=$given is not a folder with $library's archives or with its source tree"
fi

rm -rf "$folder"
for part in $parts; do
    mkdir -p "$folder/$part"
    cp -R "$tree/$part/." "$folder/$part"
done
cp "$tree/$licence" "$folder/copyright"
[ ! -f "$tree/debian/copyright" ] || cp -f "$tree/debian/copyright" "$folder"
chmod -R u+w "$folder"
