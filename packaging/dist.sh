#!/bin/sh
# Writes all that users install into one folder, with checksums: dist.sh FOLDER MAKE
set -eu
umask 022
folder=$1 make=$2
version=$(sed -n 's/^#define INSI_VERSION "\(.*\)"/\1/p' base/version.h)
mkdir -p "$folder"
work=$(mktemp -d "$(realpath "$folder")/dist.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
files=$work/files

packaging/deb/build.sh "$files" "$make" >/dev/null
packaging/tarball.sh "$files" "$make" >/dev/null

python3 -m venv "$work/venv"
"$work/venv/bin/pip" wheel --quiet --no-deps --wheel-dir "$files" ./clients/python

# Packing recompiles the library, which programs may be using in this checkout. So it gets a copy.
tar -c -C clients --exclude=js/node_modules --exclude=js/dist js | tar -x -C "$work"
ln -s "$PWD/clients/js/node_modules" "$work/js"
(cd "$work/js" && npm pack --loglevel=error --foreground-scripts=false \
    --pack-destination "$files" >/dev/null)

tar -cz --sort=name --owner=0 --group=0 --mode=u=rwX,go=rX --transform "s/^go/insi-go-$version/" \
    -f "$files/insi-go-$version.tar.gz" -C clients go

(cd "$files" && sha256sum insi* >SHA256SUMS)
rm -f "$folder"/insi_*.deb
mv "$files"/* "$folder"
awk -v folder="$folder" '{ print folder "/" $2 }' "$folder/SHA256SUMS"
