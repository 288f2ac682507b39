#!/bin/sh
# Fetches PHP and Ruby packages of Debian unstable into a new folder: unstable.sh FOLDER PACKAGE...
#
# FOLDER/bin gets php, ruby and puma. Debian's packages name their files by absolute paths, so each
# of the three runs in a mount namespace, where FOLDER/usr is /usr.
set -eu
folder=$1
shift
rm -rf "$folder.new"
DEBIAN_SUITE=unstable "$(dirname "$0")/../../../packaging/deps.sh" unpack "$folder.new" \
    "$(dpkg --print-architecture)" dash "$@"
cd "$folder.new"
mkdir bin ini

# An installation would run the packages' scripts, which do this.
ln -s php.default usr/bin/php
cp usr/lib/php/*/php.ini-production.cli ini/00-php.ini
cp usr/share/php[0-9]*/*/*.ini etc/php/*/mods-available/*.ini ini

for program in php ruby puma; do
    cat >bin/$program <<END
#!/bin/sh
exec unshare --map-root-user --mount sh -ec 'mount --bind "\$0/usr" /usr
    PATH=/usr/bin PHP_INI_SCAN_DIR=\$0/ini exec $program "\$@"' "$folder" "\$@"
END
    chmod +x bin/$program
done
mv -T "$folder.new" "$folder"
