# Shared by the scripts of Cluster/, Chaos/ and Tests/: their help, the build and its packages. Sourced, not run.
# shellcheck shell=bash
set -euo pipefail
# Left to itself, bash forgets a Ctrl-C that comes while a command ends without it (its manual, SIGNALS).
trap 'trap - INT; kill -INT $$' INT

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

die() { echo "${0##*/}: $*" >&2; exit 1; }

# help_if_asked "$@": prints the comment block at the top of the calling script.
help_if_asked() {
    local argument
    for argument in "$@"; do
        case $argument in
        --) return ;;
        -h | --help)
            sed -n '2,/^[^#]/{/^# shellcheck /d; /^#/s/^# \{0,1\}//p}' "$0"
            exit 0
            ;;
        esac
    done
}

# as_root COMMAND...: runs it directly for root, and otherwise with sudo if that needs no password.
as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo -n "$@"; fi
}

# The executable: $WARREN_BINARY, or the release build.
warren_binary() {
    if [ -n "${WARREN_BINARY:-}" ]; then
        [ -x "$WARREN_BINARY" ] || die "WARREN_BINARY=$WARREN_BINARY is not an executable"
        echo "$WARREN_BINARY"
        return
    fi
    [ -x "$ROOT/.build/release/warren" ] || die "warren has not been built; run Cluster/build or Cluster/up"
    echo "$ROOT/.build/release/warren"
}

TESTED_SWIFT=6.3.1

# swiftpm build|test OPTION...: the scripts rely on the files of the native build system, and Swift 6.4 has another
# default.
swiftpm() { swift "$1" --build-system native "${@:2}"; }

# build_failed [DETAIL]: ends the script, and names the tested version of Swift if this is another.
build_failed() {
    local version
    version=$(swift --version 2>&1 | sed -n 's/.*Swift version \([^ ]*\).*/\1/p') || true
    echo "${0##*/}: the build failed${1:+; $1}" >&2
    [ "$version" != $TESTED_SWIFT ] || exit 1
    die "Warren is tested with Swift $TESTED_SWIFT, not with this Swift${version:+ $version}"
}

# built_kind [SCRATCH]: prints the kind of the build in .build/release, finished or not, and nothing if there is none.
built_kind() {
    local scratch=${1:-$ROOT/.build}
    if grep -qs DEMO_BUILD "$scratch/release.yaml"; then
        echo demo
    elif grep -qs QUICK_BUILD "$scratch/release.yaml"; then
        echo quick
    elif [ -x "$scratch/release/warren" ]; then
        echo full
    fi
}

# Prints the option of Cluster/build for work that needs no speed. It keeps whichever build there is.
any_kind() { [ -n "$(built_kind)" ] && echo "--$(built_kind)" || echo --demo; }

# Prints the option of Cluster/build for work that needs an optimized message path.
fast_kind() { [ "$(built_kind)" = full ] && echo --full || echo --quick; }

# is_up_to_date EXECUTABLE [FOLDER...]: it exists, and neither the sources nor the folders have changed since its last
# build began. The scripts record that moment in EXECUTABLE.checked: the executable's own time would hide an edit made
# during the build.
is_up_to_date() {
    local since=$1
    [ -x "$1" ] || return 1
    [ ! -e "$1.checked" ] || since=$1.checked
    # A first build writes Package.resolved itself.
    [[ ! $ROOT/Package.resolved -nt $1 || ! $ROOT/Package.resolved -nt $since ]] || return 1
    [ -z "$(find "$ROOT/Package.swift" "$ROOT/Sources" "${@:2}" -name '*.docc' -prune -o -newer "$since" -print -quit)" ]
}

# build_warren [KIND]: builds the executable, unless one was given or nothing has changed. KIND is an option of
# Cluster/build.
build_warren() {
    [ -z "${WARREN_BINARY:-}" ] || return 0
    if [ $# -eq 0 ] || [ "$1" = "--$(built_kind)" ]; then
        ! is_up_to_date "$ROOT/.build/release/warren" || return 0
    fi
    "$ROOT/Cluster/build" "$@"
}

warren() { "$(warren_binary)" "$@"; }

# await_apt COMMAND...: runs a command of apt, and repeats it for up to 15 minutes while another program holds one of
# apt's locks. A fresh machine often runs its own updates. DPkg::Lock::Timeout does not cover the package lists.
await_apt() {
    local output deadline=$((SECONDS + 900)) has_waited=no
    until output=$(LC_ALL=C "$@" 2>&1); do
        if [[ ! $output =~ "Could not get lock"|"locked by another process" || $SECONDS -ge $deadline ]]; then
            echo "$output" >&2
            return 1
        fi
        [ $has_waited = yes ] || echo "waiting for another program that uses apt" >&2
        has_waited=yes
        sleep 1
    done
}

# What the Swift toolchain needs of a Debian or Ubuntu system to build the project.
build_packages() {
    echo "git ca-certificates pkg-config binutils libc6-dev libgcc-12-dev libstdc++-12-dev libxml2-dev libcurl4-openssl-dev zlib1g-dev libncurses6 libedit2 liblz4-dev libpcre2-dev libssl-dev libsqlite3-0 tzdata procps"
}

# install_packages [EXTRA...]: installs what is missing, says which; names the exact command where it cannot.
install_packages() {
    command -v swift >/dev/null || die "no Swift toolchain on the PATH: install Swift $TESTED_SWIFT from https://swift.org/install"
    command -v dpkg-query >/dev/null || return 0
    local package missing=()
    for package in $(build_packages) "$@"; do
        dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    local sudo=()
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || die "packages are missing; as root run: apt-get install -y ${missing[*]}"
        sudo=(sudo)
    fi
    echo "installing packages: ${missing[*]}" >&2
    # The tests start their own slapd. Without a configuration, the package starts no service.
    local quietly=("${sudo[@]}" env LC_ALL=C DEBIAN_FRONTEND=noninteractive)
    [[ " ${missing[*]} " != *" slapd "* ]] ||
        await_apt "${quietly[@]}" sh -c 'echo slapd slapd/no_configuration boolean true | debconf-set-selections'
    if ! await_apt "${quietly[@]}" apt-get update -qq ||
        ! await_apt "${quietly[@]}" apt-get install -y -qq --no-install-recommends "${missing[@]}"; then
        die "cannot install the missing packages; run: apt-get install -y ${missing[*]}"
    fi
}

# prepare_python [PACKAGE...]: installs these of the tests' Python packages, or all, into .build/venv.
prepare_python() {
    local venv=$ROOT/.build/venv python=/usr/bin/python3 names=${*:-[^>=]+} missing
    # A distribution's Python is built with profile-guided optimization, which one from a version manager often lacks.
    if [ ! -x "$venv/bin/pip" ]; then
        $python -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || python=python3
        $python -m venv "$venv"
    fi
    missing=$(grep -E "^(${names// /|})[>=]" "$ROOT/Tests/Clients/requirements.txt" |
        grep -vxFf <(cat "$venv/requirements.txt" 2>/dev/null)) || return 0
    "$venv/bin/pip" install -q --disable-pip-version-check -r <(echo "$missing") &&
        echo "$missing" >>"$venv/requirements.txt"
}
