#!/bin/sh
# Packs what `make install` installs, with all its libraries: tarball.sh FOLDER MAKE
#
# A program names its dynamic loader by an absolute path, which a relocatable tree does not have. So
# the programs move to lib/insi/programs/, and launchers (launcher.c) run them with the bundled
# loader. Linux names a process after the file that it executes, so the loader has a link for each
# program. No library is directly in lib/: in /usr/local, it would replace the system's.
set -eu
umask 022
folder=$1 make=$2
if ! command -v dpkg-query >/dev/null; then
    echo "make tarball needs Debian or Ubuntu, whose packages have the libraries' licences" >&2
    exit 1
fi
mkdir -p "$folder"
work=$(mktemp -d "$folder/tarball.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
root=$work/opt/insi
lib=$root/lib/insi

# Only the services and the manual pages name the prefix.
"$make" --no-print-directory install-tarball DESTDIR="$work" PREFIX=/opt/insi >/dev/null
set -- "$root"/bin/insid "$root"/bin/insic "$root"/libexec/insi/insi-*
libraries=$(packaging/deps.sh libraries "$@")
echo "$libraries" | xargs cp --dereference -t "$lib"
for program; do
    install -D -s "$program" "$lib/programs/${program##*/}"
    ln -sr "$lib"/ld*.so.* "$lib/${program##*/}"
    ln -f "$lib/launcher" "$program"
done
rm "$lib/launcher"

# The copyright files refer to the common licences, and `sources` has the arguments of `apt source`.
licences=$root/share/licenses
packages=$(echo "$libraries" | packaging/deps.sh owners)
for package in $packages; do
    install -D -m 0644 "/usr/share/doc/${package%:*}/copyright" "$licences/${package%:*}"
done
cp -R /usr/share/common-licenses "$licences"
# shellcheck disable=SC2016 # dpkg expands the format
echo "$packages" | xargs dpkg-query -W -f '${source:Package}=${source:Version}\n' | sort -u \
    >"$licences/sources"

release=insi-$("$root/bin/insid" --version | cut -d ' ' -f 2)
archive=$folder/$release-linux-$(uname -m).tar.gz
mv "$root" "$work/$release"
tar -cz --sort=name --owner=0 --group=0 -f "$archive" -C "$work" "$release"
echo "$archive: unpack it anywhere, and run $release/bin/insid --host"
