#!/bin/sh
# Builds the Containerfile without a registry or a container engine: build.sh FOLDER ARCHIVE
#
# Needs root. FOLDER keeps a bare Debian from this machine's mirror, and the layers of earlier
# builds. CFLAGS goes to the compiler. Where overlayfs does not work, set STORAGE_DRIVER=vfs.
set -eu
folder=$(realpath -m "$1") archive=$(realpath -m "$2")
base=localhost/insi-base
cd "$(dirname "$0")/../.."

buildah() {
    command buildah --root "$folder/storage" --runroot "$folder/run" \
        --storage-driver "${STORAGE_DRIVER:-overlay}" "$@"
}

make_base() {
    rm -rf "$folder/base"
    packaging/bootstrap.sh bookworm "$folder/base"
    # shellcheck disable=SC2016 # apt expands the format
    apt-get indextargets --format 'deb $(REPO_URI) bookworm-security main' \
        'Label: Debian-Security' | sort -u >"$folder/base/etc/apt/sources.list.d/security.list"
    container=$(buildah from scratch)
    buildah add --quiet "$container" "$folder/base" /
    buildah commit --quiet --rm "$container" $base >/dev/null
    rm -rf "$folder/base"
}

eval "$(apt-config shell http_proxy Acquire::http::Proxy https_proxy Acquire::https::Proxy)"
export http_proxy https_proxy
mkdir -p "$folder"
buildah inspect --type image $base >/dev/null 2>&1 || make_base
buildah build --isolation chroot --format docker --layers --pull-never --tag insi \
    --build-arg BASE=$base --build-arg CFLAGS="${CFLAGS:-}" --file Containerfile .
rm -f "$archive"
buildah push --quiet localhost/insi "docker-archive:$archive:insi:latest"
