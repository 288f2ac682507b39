#!/bin/sh
# Builds the package from what `make install` installs: build.sh FOLDER MAKE
set -eu
umask 022
folder=$1 make=$2
work=$folder/deb
root=$work/insi
here=packaging/deb

version=$($here/version.sh)
arch=$(dpkg --print-architecture)
export SOURCE_DATE_EPOCH="$(git log -1 --format=%ct 2>/dev/null || date +%s)"

rm -rf "$work" "$folder"/insi_*.deb
mkdir -p "$work/debian" "$root/DEBIAN" "$root/etc/init.d" "$root/etc/logrotate.d"
"$make" --no-print-directory install DESTDIR="$root" PREFIX=/usr \
    ZSH_COMPLETION=share/zsh/vendor-completions >/dev/null
strip --remove-section=.comment "$root"/usr/bin/insi[cd] "$root"/usr/libexec/insi/insi-*
gzip -9n "$root"/usr/share/man/man?/*
gzip -9n >"$root/usr/share/doc/insi/changelog.gz" <<END
insi ($version) unstable; urgency=medium

  * CHANGELOG.md in this folder lists the changes.

 -- $(sed -n 's/^Maintainer: //p' $here/control)  $(date -uR -d "@$SOURCE_DATE_EPOCH")
END
sed 's|@BIN@|/usr/bin|' packaging/insi.init >"$root/etc/init.d/insi"
chmod 0755 "$root/etc/init.d/insi"
install -m 0644 packaging/insi.logrotate "$root/etc/logrotate.d/insi"

# dpkg-shlibdeps reads a source package's control file, and finds out which libraries are needed.
printf 'Source: insi\n\nPackage: insi\nArchitecture: any\n' >"$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O insi/usr/bin/insi[cd] insi/usr/libexec/insi/insi-* |
    sed -n 's/^shlibs:Depends=//p')
sed -e "s/@VERSION@/$version/" -e "s/@ARCH@/$arch/" -e "s/@LIBRARIES@/$libraries/" \
    -e "s/@SIZE@/$(du -sk --apparent-size "$root/usr" | cut -f 1)/" $here/control \
    >"$root/DEBIAN/control"
(cd "$root" && find etc -type f -printf '/%p\n') >"$root/DEBIAN/conffiles"
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
install -m 0755 $here/postinst $here/prerm $here/postrm "$root/DEBIAN"
find "$root" -type d -exec chmod 0755 {} +

package=$folder/insi_${version}_$arch.deb
dpkg-deb --root-owner-group --build "$root" "$package" >/dev/null
rm -rf "$work"
echo "$package: install it with: sudo apt install $(realpath "$package")"
