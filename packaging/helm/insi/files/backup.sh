#!/bin/sh
# Takes a backup in /backups, and then deletes the oldest ones.
# Arguments: the beginning of the files' names, how many to keep, and one that is never deleted.
set -eu
name=$1 keep=$2 spared=$3
cd /backups

rm -f -- "$name"-????????T??????Z.insi.part # of jobs that were killed
insic --config /etc/insi/cluster.yaml --root backup "$name-$(date -u +%Y%m%dT%H%M%SZ).insi"

set -- "$name"-????????T??????Z.insi
while [ $# -gt "$keep" ]; do
    if [ "$1" != "$spared" ]; then
        rm -- "$1"
        echo "$1: deleted"
    fi
    shift
done
