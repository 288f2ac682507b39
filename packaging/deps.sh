#!/bin/sh
# Finds or installs what building and testing need.
#
#   deps.sh install PACKAGE...   installs the missing Debian packages as root, or else names them
#   deps.sh check NEED...        names what is missing, on any system. A need is a program, NAME.pc
#                                (a library of pkg-config) or a header. It checks CC first
#   deps.sh mirrors              prints the Debian mirrors that this machine is set up with
#   deps.sh unpack FOLDER ARCH PACKAGE...
#                                fetches Debian packages and their dependencies, and unpacks them
#                                into a new folder. It needs no root, and installs nothing.
#                                DEBIAN_SUITE names another release than this machine's
#   deps.sh libraries PROGRAM... prints the shared libraries that the programs load, and the loader
#   deps.sh owners               prints the Debian packages of the libraries that stdin names
set -eu

is_installed() {
    dpkg-query -W -f='${Status}' "$1" 2>/dev/null | grep -q 'ok installed'
}

# "a|b,c" stands for a where apt has it, and for b and c elsewhere.
missing_packages() {
    for word; do
        first=${word%|*}
        if [ "$first" = "$word" ] || is_installed "$first" ||
            apt-cache show "$first" 2>/dev/null | grep -q '^Filename:'; then
            packages=$first
        else
            packages=$(echo "${word#*|}" | tr , ' ')
        fi
        for package in $packages; do
            is_installed "$package" || printf '%s ' "$package"
        done
    done
}

# Another installation may hold the lock: that of a new machine, for example.
apt_get() {
    DEBIAN_FRONTEND=noninteractive apt-get -qq -o DPkg::Lock::Timeout=300 "$@"
}

# shellcheck disable=SC2086 # $list is a list of words
install_missing() {
    list=$(missing_packages "$@")
    [ -z "$list" ] || apt_get install -y --no-install-recommends $list >/dev/null
}

install_packages() {
    list=$(missing_packages "$@")
    [ -n "$list" ] || return 0
    if [ "$(id -u)" != 0 ]; then
        echo "missing Debian packages, install them with:"
        echo "  sudo apt-get install $list"
        return 1
    fi
    # The servers that tests start must not run as services, now or after a boot.
    policy=/usr/sbin/policy-rc.d
    if [ ! -e $policy ]; then
        trap 'rm -f $policy' EXIT
        trap 'exit 1' HUP INT TERM
        printf '#!/bin/sh\nexit 101\n' >$policy
        chmod 0755 $policy
    fi
    echo "installing: $list"
    install_missing "$@" 2>/dev/null || { apt_get update && install_missing "$@"; } || return
    for package in $list; do
        case $package in
        redis-server | nats-server | prometheus | prometheus-alertmanager | haproxy)
            ! command -v systemctl >/dev/null || systemctl --quiet disable "$package"
            ;;
        etcd-server) ! command -v systemctl >/dev/null || systemctl --quiet disable etcd ;;
        php-fpm)
            unit=$(php -r 'printf("php%d.%d-fpm", PHP_MAJOR_VERSION, PHP_MINOR_VERSION);')
            ! command -v systemctl >/dev/null || systemctl --quiet disable "$unit"
            ;;
        esac
    done
}

# shellcheck disable=SC2086 # the variables may hold options
is_there() {
    case $1 in
    *.pc) ${PKG_CONFIG:-pkg-config} --exists "${1%.pc}" ;;
    *.h) echo "#include <$1>" | ${CC:-cc} ${CPPFLAGS:-} -E - ;;
    *) command -v "$1" ;;
    esac >/dev/null 2>&1
}

# shellcheck disable=SC2086 # CC may hold options
check_compiler() {
    printf '#if __GNUC__ < 16 && __clang_major__ < 22\n#error\n#endif\n' |
        ${CC:-cc} -E - >/dev/null 2>&1 && return
    echo "INSI needs GCC 16 or clang 22, but '${CC:-cc}' is missing or older."
    echo "Name such a compiler in CC. On Debian 12 and 13, this installs one:"
    echo "  export CC=clang-22 && make deps-build"
    return 1
}

check_needs() {
    missing=$(for need; do
        is_there "$need" && continue
        case $need in
        *.pc) echo "  the library ${need%.pc}, with its headers (pkg-config does not find it)" ;;
        *.h) echo "  the library ${need%/*}, with its headers ($need)" ;;
        *) echo "  the program $need" ;;
        esac
    done)
    [ -n "$missing" ] || return 0
    printf 'missing on this machine:\n%s\n' "$missing"
    ! command -v apt-get >/dev/null || echo "make deps-build installs the packages, or names them"
    return 1
}

# Only apt's lists tell whose a mirror is. A machine that has none yet gets all of its sources.
# shellcheck disable=SC2016 # apt expands the format
print_mirrors() {
    set -- apt-get indextargets --format '$(REPO_URI)' 'Component: main'
    { "$@" 'Label: Debian' | grep . || "$@" --no-release-info; } | while read -r uri; do
        case $uri in
        mirror+file:*) list=${uri#*:} && awk '/^[a-z]/ { print $1 }' "${list%/}" ;;
        *) echo "$uri" ;;
        esac
    done | sed 's|/*$|/|' | awk '!seen[$0]++'
}

unpack_packages() {
    folder=$1 architecture=$2
    shift 2
    state=$(mktemp -d)
    trap 'rm -rf "$state"' EXIT
    trap 'exit 1' HUP INT TERM
    chmod 0755 "$state" # apt downloads as another user
    mkdir -p "$state/lists/partial" "$state/archives/partial"
    : >"$state/status"
    cat >"$state/apt.conf" <<END
#clear APT::Architectures;
#clear APT::Update;
APT { Architecture "$architecture"; Architectures "$architecture"; };
Dir { Cache "$state"; State "$state"; State::status "$state/status"; };
END
    if [ -n "${DEBIAN_SUITE:-}" ]; then
        mirror=$(print_mirrors | head -n 1) keys=/usr/share/keyrings/debian-archive-keyring.gpg
        echo "deb [signed-by=$keys] ${mirror:?apt has no mirror} $DEBIAN_SUITE main" >"$state/list"
        echo "Dir::Etc { SourceList \"$state/list\"; SourceParts \"-\"; };" >>"$state/apt.conf"
    fi
    apt_get -c "$state/apt.conf" update
    apt_get -c "$state/apt.conf" install -y --download-only --no-install-recommends "$@"
    for package in "$state"/archives/*.deb; do
        dpkg-deb --extract "$package" "$state/root"
    done
    mkdir -p "$(dirname "$folder")"
    mv -T "$state/root" "$folder"
}

# ldd does not show libgcc_s, which glibc loads when a thread calls pthread_exit. The system's own
# lies beside glibc; a compiler from elsewhere may have put another one first in the search path.
print_libraries() {
    glibc=$(ldd "$1" | grep -o '/[^ ]*/libc\.so\.6')
    loaded=$(LD_PRELOAD=$(dirname "$glibc")/libgcc_s.so.1 ldd "$@")
    if echo "$loaded" | grep 'not found' >&2; then return 1; fi
    echo "$loaded" | grep -o '/[^ ]* (0x' | cut -d ' ' -f 1 | sort -u
}

# dpkg knows a library under /lib or /usr/lib, and the pattern matches both. The loader's name in
# /lib64 is only a link.
print_owners() {
    owners=$(sed '\|^/lib64/|d; s|^\(/usr\)\{0,1\}/lib/|*/lib/|' | xargs dpkg-query --search)
    echo "$owners" | sed '/^diversion/d; s/: .*//' | sort -u
}

action=$1
shift
case $action in
install) install_packages "$@" >&2 ;;
check) check_compiler >&2 && check_needs "$@" >&2 ;;
mirrors) print_mirrors ;;
unpack) unpack_packages "$@" >&2 ;;
libraries) print_libraries "$@" ;;
owners) print_owners ;;
*) exit 2 ;;
esac
