#!/bin/sh
# Starts the nodes of a configuration file on this machine, in a scratch folder and in the foreground, and
# then says how to get a first answer. `make run` calls it; Ctrl-C stops the nodes and removes the folder.
set -eu
example=$(realpath "$1")
scratch=$(mktemp -d "${TMPDIR:-/tmp}/insi-run.XXXXXX")
insid=
trap 'rm -rf "$scratch"' EXIT
trap 'kill -TERM "$insid" 2>/dev/null' INT TERM HUP
cp "$example" "$scratch/cluster.yaml"
chmod 600 "$scratch/cluster.yaml"
cd "$scratch"
"$BUILD/insid" --check-config
address=$(sed -n 's/^ *httpBinding: *\([^ ]*\).*/\1/p' cluster.yaml | head -n 1)
secret=$(sed -n 's/^instanceSecret: *"\(.*\)".*/\1/p' cluster.yaml)
token=$(printf %s "$secret" | sha256sum | cut -c-64 | tr -d '\n' | base64 -w0)
"$BUILD/insid" --host --config cluster.yaml >insid.log 2>&1 &
insid=$!
echo "Starting three nodes ..."
until "$BUILD/insic" --root ready --wait 1s >/dev/null 2>&1; do
    kill -0 "$insid" 2>/dev/null && continue
    wait "$insid" && exit
    grep -v ' info ' insid.log >&2
    exit 1
done
cat <<TEXT

Three nodes are ready in $scratch, which is removed when they stop.
Their log is insid.log in that folder. In another terminal:

  cd $scratch
  $BUILD/insic --root set greeting hello
  $BUILD/insic --root --target node1 get greeting
  $BUILD/insic --root cluster

Or open http://$address/console in a browser, and sign in with the example's root token:

  $token

Ctrl-C stops the nodes.

TEXT
status=0
wait "$insid" || status=$?
while kill -0 "$insid" 2>/dev/null; do # a signal ends only the wait
    status=0
    wait "$insid" || status=$?
done
[ "$status" = 0 ] || grep -v ' info ' insid.log >&2
exit "$status"
