#!/bin/sh
# Prints a manual page from the help of a program: man.sh PROGRAM SECTION DOCUMENTATION
set -eu
program=$1 name=$(basename "$1") section=$2 documentation=$3
version=$(sed -n 's/^#define INSI_VERSION "\(.*\)"/\1/p' base/version.h)

verbatim() {
    echo .nf
    sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/^[.']/\\\\\&&/"
    echo .fi
}

echo ".TH $(echo "$name" | tr a-z A-Z) $section \"\" \"INSI $version\""
echo .SH NAME
"$program" --help | sed -n '1s/ - / \\- /p'
echo .SH DESCRIPTION
"$program" --help | sed 1,2d | verbatim
if [ "$name" = insic ]; then
    echo .SH COMMANDS
    "$program" help --all | sed -n 's/^  \([a-z]\+\( [a-z]\+\)*\)\( [ <[-].*\)\?$/\1/p' |
        grep -vx -e insic -e help | while read -r command; do
        echo ".SS $command"
        "$program" help $command </dev/null | verbatim
    done
fi
cat <<END
.SH FILES
.TP
.I /etc/insi/cluster.yaml
The configuration.
.TP
.I $documentation
The documentation.
.SH SEE ALSO
$([ "$name" = insic ] && echo '.BR insid (8)' || echo '.BR insic (1)')
END
