#!/bin/sh
# Prints the package's version for the sources in the current folder. In apt's order:
#
#   1.0.0~git20270101.093000.1a2b3c4   a commit before the release
#   1.0.0                              the release
#   1.0.0+git20270102.101500.5d6e7f8   a commit after it
#
# The release is the commit that removes "(unreleased)" from its heading in CHANGELOG.md. Changes
# that are not committed add ".modified". Sources without .git have only the changelog to go by.
set -eu
export TZ=UTC GIT_OPTIONAL_LOCKS=0
version=$(sed -n 's/^#define INSI_VERSION "\(.*\)"/\1/p' base/version.h)
date_format=%Y%m%d.%H%M%S

# Reads a changelog.
is_released() {
    awk -v version="$version" '$1 == "##" && $2 == version && !/unreleased/ { found = 1 }
        END { exit !found }'
}

is_released_in() {
    git show "$1:CHANGELOG.md" | is_released
}

# A clone of depth 1 has no parents, so it cannot prove that it is the release.
is_first_released_commit() {
    parents=$(git rev-parse 'HEAD^@')
    for parent in $parents; do
        ! is_released_in "$parent" || return 1
    done
    [ -n "$parents" ]
}

# In an archive from git, each file has the date of the commit.
if [ ! -e .git ]; then
    is_released <CHANGELOG.md || version=$version~git$(date -r CHANGELOG.md +$date_format)
    echo "$version"
    exit
fi

# In a container, git may be missing, or refuse the clone of another user. Then nothing proves that
# these sources are the release.
if ! build=git$(git log -1 --no-show-signature --date=format-local:$date_format --format=%cd.%h)
then
    is_released <CHANGELOG.md && sign=+ || sign='~'
    echo "$version${sign}git$(date -r CHANGELOG.md +$date_format)"
    exit
fi

status=$(git status --porcelain --untracked-files=normal)
# A new file or folder at the top level does not get into the package.
changes=$(printf '%s' "$status" | sed '\|^?? [^/]*/\?"\?$|d')
build=$build${changes:+.modified}

if ! is_released_in HEAD; then
    echo "$version~$build"
elif [ -z "$changes" ] && is_first_released_commit; then
    echo "$version"
else
    echo "$version+$build"
fi
