#!/bin/sh
# Collects the files of the image on a Debian system: root.sh BUILD ROOT
#
# These are the programs in BUILD, BusyBox, the public CAs, and the libraries that all of them load.
set -eu
build=$1 root=$2
umask 022

mkdir -p "$root"/usr/bin "$root"/usr/libexec/insi "$root"/usr/lib "$root"/etc/insi \
    "$root"/var/lib/dpkg/status.d
ln -s usr/bin usr/lib "$root"
install -s "$build/insid" "$build/insic" "$root/usr/bin"
install -s "$build"/libexec/insi-* "$root/usr/libexec/insi"
install /bin/busybox "$root/usr/bin"
libraries=$(packaging/deps.sh libraries "$root"/usr/bin/* "$root"/usr/libexec/insi/*)
for file in $libraries /etc/ssl/certs/ca-certificates.crt /etc/os-release; do
    mkdir -p "$root${file%/*}"
    cp --dereference "$file" "$root$file"
done
for name in $(/bin/busybox --list); do
    [ "$name" = busybox ] || ln -s busybox "$root/usr/bin/$name"
done

# Scanners learn the versions from status.d, as in distroless images.
packages=$(echo "$libraries" | packaging/deps.sh owners)
for package in busybox ca-certificates $packages; do
    package=${package%:*}
    dpkg-query --status "$package" >"$root/var/lib/dpkg/status.d/$package"
    install -D -m 0644 "/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
done
for name in h2o lmdb; do
    [ ! -d "$build/$name" ] ||
        install -D -m 0644 "$build/$name/source/copyright" "$root/usr/share/doc/$name/copyright"
done

printf '%s\n' root:x:0:0::/:/bin/sh insi:x:65532:65532::/var/lib/insi:/bin/sh >"$root/etc/passwd"
printf '%s\n' root:x:0: insi:x:65532: >"$root/etc/group"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
# A new volume takes the mode of its folder, and any user may run the image. What insid creates in
# there is private.
install -d -m 1777 "$root/var/lib/insi" "$root/etc/insi/secrets" "$root/tmp"
