#!/bin/sh
# Provides a Go that is new enough for the tests and for staticcheck.
#
#   install-go.sh VERSION FOLDER   FOLDER becomes a link to the Go in the PATH if that is VERSION's
#                                  release or a later one, and otherwise a download of VERSION
#
# Any Go can download another one as a module, and verifies it against the checksum database. So
# Debian's Go is enough to begin with, although it is too old to build the library.
set -eu

version=$1
folder=$2
export GOTOOLCHAIN=local

if ! command -v go >/dev/null && command -v apt-get >/dev/null; then
    "$(dirname "$0")/../packaging/deps.sh" install golang-go ca-certificates
fi
if ! command -v go >/dev/null; then
    echo "missing on this machine: the program go; get it from https://go.dev/dl/" >&2
    exit 1
fi

mkdir -p "$(dirname "$folder")"
rm -rf "$folder" "$folder.new"
found=$(go env GOVERSION)
if printf '%s\n' "go${version%.*}" "$found" | sort -C -V; then
    ln -s "$(go env GOROOT)" "$folder"
    exit
fi

echo "installing: go$version, because $found is too old" >&2
module=golang.org/toolchain@v0.0.1-go$version.$(go env GOHOSTOS)-$(go env GOHOSTARCH)
if ! (cd / && go mod download "$module"); then
    echo "cannot download go$version; put Go ${version%.*} or later into the PATH" >&2
    exit 1
fi
# A module is read-only, has no executable files, and has renamed the go.mod files within it.
cp -R "$(go env GOMODCACHE)/$module" "$folder.new"
chmod -R u+w "$folder.new"
chmod -R +x "$folder.new/bin" "$folder.new/pkg/tool"
find "$folder.new" -name _go.mod -execdir cp _go.mod go.mod ';'
mv "$folder.new" "$folder"
