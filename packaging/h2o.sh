#!/bin/sh
# Puts the source of h2o's library into a folder, for systems without a package of it:
# h2o.sh FOLDER [H2O_SRC]
#
# The source is Debian 12's, with Debian's patches. apt fetches it from this machine's mirror, which
# needs no root and changes nothing. H2O_SRC is a folder with the two archives, or an unpacked tree.
set -eu
folder=$1 given=${2:-}
pool=pool/main/h/h2o
upstream=h2o_2.2.5+dfsg2.orig.tar.xz
debian=h2o_2.2.5+dfsg2-7.debian.tar.xz
sums="a46894bd85da6528d4ad90ce0443b48118718296175061a1a1156e9e3af60a0d  $upstream
cdac721373a73bd6a94707cfa90ea0ac25cf33898727f7137dd9acdb351f2964  $debian"
apt_helper=/usr/lib/apt/apt-helper

fail() {
    cat >&2 <<END
$1
INSI needs h2o 2.2.5. Download these two files, here or on another machine, from any Debian mirror:
  debian/$pool/$upstream
  debian/$pool/$debian
Put them into a folder, and run make with H2O_SRC=folder.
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
        fail "this machine has neither h2o's library, nor apt to fetch its source"
    fi
    : >"$work/log"
    echo "$sums" | while read -r sum name; do download "$name" "$sum"; done
fi

if [ -f "$archives/include/h2o.h" ]; then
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
    fail "H2O_SRC=$given is not a folder with h2o's archives or with its source tree"
fi

rm -rf "$folder"
mkdir -p "$folder/deps"
cp -R "$tree/include" "$tree/lib" "$folder"
cp "$tree/LICENSE" "$folder/copyright"
[ ! -f "$tree/debian/copyright" ] || cp -f "$tree/debian/copyright" "$folder"
for name in cloexec golombset klib libgkc libyrmcds picohttpparser ssl-conservatory yoml; do
    cp -R "$tree/deps/$name" "$folder/deps"
done
chmod -R u+w "$folder"
