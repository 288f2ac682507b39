#!/bin/sh
# Prepares this machine for a node: the user insi, its folder, and a configuration with new secrets.
# What exists stays as it is.
set -eu
insid=$(dirname "$0")/../../bin/insid
config=/etc/insi/cluster.yaml

if ! id insi >/dev/null 2>&1; then
    if [ -e /etc/debian_version ] && command -v adduser >/dev/null; then
        adduser --system --group --quiet --home /var/lib/insi insi
    elif command -v useradd >/dev/null; then
        useradd --system --user-group --home-dir /var/lib/insi --shell /sbin/nologin insi
    else # BusyBox
        grep -q '^insi:' /etc/group || addgroup -S insi
        adduser -S -D -H -h /var/lib/insi -s /sbin/nologin -G insi insi
    fi
fi
install -d -m 0700 -o insi -g insi /var/lib/insi
[ ! -e $config ] || exit 0

# One node, because a node of three would wait for the others. It may start before anybody has read
# the file, so it gets the default of maxMemory.
install -d -m 0755 /etc/insi
rm -f $config.new
"$insid" --new-cfg $config.new >/dev/null
more='To add nodes, see "From one node to three" in docs/operations/cluster.md.'
sed -i -e "s|^\(# INSI configuration\) of .*|\1. $more|" \
    -e 's|^dataDir: \./insi-data|dataDir: /var/lib/insi|' \
    -e 's|^  maxMemory: auto|  maxMemory: 1GiB|' \
    -e '/^  node1:/,/^$/{/^$/!d}' $config.new
chown insi:insi $config.new
mv $config.new $config
echo "insi: created $config with new secrets"
