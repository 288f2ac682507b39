#!/bin/sh
# insi-offsite: copies archives to an rclone remote, and fetches what a restore needs
# (docs/operations/archive.md). base/backup/archive/archive.h describes the names of the files.
set -eu
umask 077
export LC_ALL=C
[ ! -e /etc/insi/rclone.conf ] || export RCLONE_CONFIG="${RCLONE_CONFIG:-/etc/insi/rclone.conf}"
# Most files are tiny. The credentials need no right to create a bucket.
export RCLONE_TRANSFERS="${RCLONE_TRANSFERS:-16}" RCLONE_S3_NO_CHECK_BUCKET=true

usage() {
    echo 'usage: insi-offsite push DIR REMOTE'
    echo '       insi-offsite fetch REMOTE DIR [--before INDEX|TIME]'
}

help() {
    cat <<END
insi-offsite - copy INSI's archives to an rclone remote, and back

$(usage)

push   uploads the new files of each archive in DIR, such as /var/lib/insi-archive,
       and notes its success for 'insic archive --copied'
fetch  downloads the newest backup and the writes after it, for 'insid --restore DIR';
       with --before, what a restore to that point needs

REMOTE is a path of rclone, such as offsite:insi-archive. Describe the remote in
/etc/insi/rclone.conf, or in the file that RCLONE_CONFIG names.
END
}

fail() {
    echo "insi-offsite: $1" >&2
    exit 1
}

warn() {
    echo "insi-offsite: warning: $1" >&2
}

lines() {
    printf '%s\n' "$1"
}

# copy NAMES FROM TO [FLAG...]
copy() {
    copied=$1
    shift
    lines "$copied" | rclone copy --files-from-raw - "$@"
}

# Prints nothing if the file is missing. Given its path, rclone would list the directory.
read_id() {
    lines cluster | rclone cat --files-from-raw - --no-traverse "$1"
}

# ---- push ----

# On a remote that writes in place, such as SFTP, a killed upload leaves the beginning of a file,
# and --immutable would refuse it for ever. Any other difference remains an error.
# Each run meets such a difference again, so cmp ends the download at the first wrong byte.
complete_uploads() {
    checked=$1
    shift
    lines "$checked" | rclone check --files-from-raw - --one-way --size-only --differ - "$@" \
        "$folder" "$remote" 2>/dev/null | while read -r name; do
        size=$(rclone lsf --format s "$remote/$name")
        [ "$size" -lt "$(wc -c <"$folder/$name")" ] || continue
        rclone cat "$remote/$name" | cmp -s -n "$size" - "$folder/$name" || continue
        rclone copyto "$folder/$name" "$remote/$name"
    done
}

# upload NAMES [FLAG...]. After a failure, it prepares the next run.
upload() {
    uploaded=$1
    shift
    copy "$uploaded" "$folder" "$remote" --immutable "$@" && return
    complete_uploads "$uploaded" "$@"
    return 1
}

# upload_logs NAMES [FLAG...]. After a return to old disks, the remote may have other writes under
# the same name and size. If it has no checksums, as with crypt, only a download shows that. Each
# run meets such a difference again, so it reads only the first files.
upload_logs() {
    logs=$1 present=''
    shift
    [ -n "$logs" ] || return 0
    features=$(rclone backend features "$remote/") || return # The slash saves a request.
    if lines "$features" | grep -q '"Hashes": \[\]'; then
        present=$(lines "$logs" | rclone lsf -R --files-only --files-from-raw - "$@" "$remote") ||
            return
    fi
    upload "$logs" --checksum "$@" || return
    [ -z "$present" ] || lines "$present" | sort | sed -n 1,100p |
        rclone check --quiet --download --files-from-raw - --no-traverse --differ - \
            "$folder" "$remote" >&2
}

# A file in the archive lists what this remote has, so that no clock decides what is new. A trial
# with sudo must not keep the archive's owner from using it.
lock_sent() {
    sent=$folder/.sent-$(lines "$remote" | cksum | cut -d ' ' -f 1)
    [ ! -e "$sent" ] || [ -w "$sent" ] || rm -f "$sent"
    exec 9>>"$sent"
    chown -h "$(stat -c %u "$folder/cluster")" "$sent" 2>/dev/null || true
    flock -n 9 || fail "an earlier push of $folder is still running"
}

# See base/backup/archive/archive_mark.h. The old mark may be root's, so a new file replaces it.
mark_copied() {
    mark=$(mktemp "$folder/.copied.XXXXXX") && touch -d "@$1" "$mark" &&
        mv -f "$mark" "$folder/.copied"
}

push_archive() {
    folder=$1 remote=$2 begun=$(date +%s)
    lock_sent

    id=$(read_id "$remote")
    if [ -z "$id" ]; then # More may be missing. With the backups unlisted, all files are compared.
        kept=$(sed '/\.backup$/d' "$sent")
        lines "$kept" >"$sent"
        upload cluster --checksum --no-traverse
    elif [ "$id" != "$(cat "$folder/cluster")" ]; then
        fail "$remote belongs to another cluster; give $folder a new name"
    fi

    all=$(cd "$folder" && find . -name '[0-9]*.backup' -o -name '[0-9]*.log')
    all=$(lines "$all" | cut -c 3- | sort)
    new=$(lines "$all" | awk 'FILENAME != "-" { sent[$0]; next } !($0 in sent)' "$sent" -)
    case $new in
    '') ;;
    *.backup*) # Daily, compare all files: the remote may have lost some.
        has_logs=true
        upload_logs "$(lines "$new" | sed '/\.backup$/d')" || has_logs=false
        upload "$all" --size-only
        $has_logs || exit 1
        lines "$all" >"$sent"
        ;;
    *)
        upload_logs "$new" --no-traverse
        lines "$new" >>"$sent"
        ;;
    esac
    $lacks_colon || mark_copied "$begun" || warn "cannot note the copy in $folder/.copied"
}

# Fails if a path without a visible id may still be an archive.
check_skipped() {
    if [ -d "$1" ] && [ -r "$1" ] && [ -x "$1" ]; then
        for backup in "$1"/0000*-*.backup; do
            [ ! -e "$backup" ] || fail "$1 was not copied: $1/cluster is missing"
        done
    elif [ -L "$1" ] && stat -L "$1" 2>&1 | grep -q 'No such file or directory$'; then
        warn "$1 is a broken link"
    elif [ -d "$1" ] || { [ -L "$1" ] && [ ! -e "$1" ]; }; then
        [ "${1##*/}" = lost+found ] || fail "$1 was not copied: $(id -un) cannot read it"
    fi
}

# An archive that fails must not hold up the others. After `||`, the shell would ignore `set -e`.
push() {
    status=0 has_archive=false has_grown=false lacks_colon=false
    if ! lines "$2" | grep -Eq '^([^/]*:|/|\.\.?(/|$))'; then
        lacks_colon=true
        warn "'$2' has no colon, so it is a local directory, and does not count for --copied"
    fi
    set +e
    for path in "$1"/*; do
        if [ ! -e "$path/cluster" ]; then
            (check_skipped "$path") || status=1
            continue
        fi
        has_archive=true
        [ -z "$(cd "$path" && find . -maxdepth 1 -name '[0-9]*' -mtime -2)" ] || has_grown=true
        (
            set -e
            push_archive "$path" "$2/${path##*/}"
        )
        status=$((status | ($? != 0)))
    done
    [ ! -f "$1/cluster" ] || fail "$1 itself is an archive, and was not copied; push its parent"
    $has_archive || fail "no directory in $1 has an archive that $(id -un) can read"
    $has_grown || warn "no archive in $1 has grown for two days; does the archiver write elsewhere?"
    exit $status
}

# ---- fetch ----

# Prints the remote if it is an archive, or else its only directory. Of several, all but one have
# usually ended, and would restore old data.
find_archive() {
    top=$(rclone lsf "$1")
    if lines "$top" | grep -qx -e cluster -e '.*\.backup'; then
        lines "$1"
        return
    fi
    found=$(lines "$top" | sed -n 's|/$||p')
    [ -n "$found" ] || fail "$1 has no archive"
    if [ "$(lines "$found" | wc -l)" -gt 1 ]; then
        lines "$found" | while read -r name; do
            day=$(rclone lsf --dirs-only "$1/$name" | sort | tail -n 1)
            lines "$1/$name ends on ${day%/}" >&2
        done
        fail "$1 has several archives; name one of them, usually the newest"
    fi
    lines "$1/$found"
}

# Prints those of $names that a restore before $index or $date_ms needs. It chooses the backup as
# procs/raft/history/rescue_archive.c does, and fails if there is none. It adds the file with the
# last entry, so that a restore of any later point meets a gap. It also adds log files that overlap
# or precede a gap, because they may prove that the nodes have returned to old disks.
choose() {
    {
        lines "$names" | grep -Ex '[0-9]{20}-[0-9]+\.backup' | sort
        lines "$names" | grep -Ex '[0-9-]{10}/[0-9]{20}-[0-9]{20}\.log' | sort -t / -k 2
    } | awk -F '[/.]' -v point="$index" -v date="$date_ms" -v now="$(date +%s)000" '
        function take(name) { if (name && !taken[name]++) print name }
        function decimal(text) { sub(/^0+/, "", text); return text + 0 } # BusyBox reads octal
        BEGIN { point = decimal(point) }
        { split($(NF - 1), parts, "-"); first = decimal(parts[1]); second = decimal(parts[2]) }
        $NF == "backup" {
            if (date ? second < date && second >= latest : !point || first < point) {
                base = $0; from = first; to = point; later = 0
            } else if (date && second >= date && ++later == 2) {
                to = first + 2 # The previous download may have begun before the date.
            }
            if (second > latest && second <= now) latest = second
            newest = $0; newest_index = first
        }
        $NF == "log" && base {
            if (second >= from && (!to || first < to)) take($0)
            if (first != end + 1) take(last)
            if (first <= end) take($0)
            if (second > end) { end = second; last = $0 }
        }
        END { if (!base) exit 1; take(base); take(last); if (newest_index > end) take(newest) }'
}

# Prints milliseconds since 1970. insid decides, so that the fetch and the restore agree. GNU's date
# knows more forms, such as "yesterday", but neither these zones nor git's year before the zone.
# Other date programs ignore the width in %3N, or have no %N.
parse_time() {
    PATH=$(dirname "$0"):$PATH insid --parse-time "$1" 2>/dev/null && return
    parsed=$(date +%s.%N -d "$(lines "$1" | sed -E 's/HKT|AWST/+0800/I; s/AEST/+1000/I
        s/AEDT/+1100/I; s/(:[0-9]{2}) +([0-9]{4}) +([-+][0-9:]+)/\1 \3 \2/')") ||
        fail "--before needs an index, or a time with its zone, such as 2027-01-31T09:30:00Z"
    seconds=${parsed%.*} ms=$(lines "${parsed#*.}000" | tr -dc 0-9 | cut -c 1-3)
    warn "insid has not read '$1', and date takes it for $(date -u -d "@$seconds" +%FT%T).${ms}Z"
    warn "date may have guessed the wrong zone; repeat the fetch with an offset such as +01:00"
    lines "$seconds$ms"
}

# insid refuses a directory without the file `cluster`, so that goes first, and comes back last.
fetch() {
    folder=$2 index=0 date_ms=0
    [ ! -e "$folder/.lock" ] || fail "$folder belongs to an archiver; fetch into another directory"
    rm -f "$folder/cluster"
    case ${3-0} in
    '') fail "--before needs an index or a time" ;;
    *[!0-9]*) date_ms=$(parse_time "$3") ;;
    *) index=${3-0} ;;
    esac

    remote=$(find_archive "$1")
    names=$(rclone lsf --recursive --files-only "$remote")
    needed=$(choose) || fail "$remote has no backup${3+ before $3}"
    echo "Fetching $(lines "$needed" | wc -l) files of $remote"
    copy "$needed" "$remote" "$folder" --stats 10s --stats-one-line --stats-log-level NOTICE
    # rclone skips a file that has expired meanwhile.
    lines "$needed" | (cd "$folder" && xargs ls >/dev/null) || fail "repeat the fetch"

    id=$(read_id "$remote")
    if [ -z "$id" ]; then # It is the first file to expire, but each log file has the id too.
        log=$(lines "$needed" | grep '\.log$' | tail -n 1)
        [ -n "$log" ] || fail "$remote/cluster is missing"
        id=$(od -An -tx1 -j12 -N16 "$folder/$log" | tr -d ' ')
    fi
    lines "$id" >"$folder/cluster"
}

case $#:${1-}:${4-} in
3:push:) push "${2%/}" "${3%/}" ;;
3:fetch:) fetch "${2%/}" "$3" ;;
5:fetch:--before) fetch "${2%/}" "$3" "$5" ;;
1:--help:) help ;;
*)
    usage >&2
    exit 2
    ;;
esac
