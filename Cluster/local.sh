# Shared by the scripts that act on the local cluster. The executable does their work. Sourced, not run.
# shellcheck shell=bash source=Cluster/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"
help_if_asked "$@"

export WARREN_CLUSTER_DIR=${WARREN_CLUSTER_DIR:-$ROOT/.cluster}

# Prints the executable that controls the cluster; fails if there is none.
find_controller() {
    local executable=${WARREN_BINARY:-$ROOT/.build/release/warren}
    [ -x "$executable" ] && echo "$executable"
}

has_cluster() { compgen -G "$WARREN_CLUSTER_DIR/node-*/warren.conf" >/dev/null; }

# Like find_controller, but it builds the executable if there is none.
controller() {
    find_controller && return
    [ -z "${WARREN_BINARY:-}" ] || warren_binary >/dev/null
    [ "${starts_cluster:-no}" = yes ] || has_cluster || die "there is no cluster; start one with Cluster/up"
    "$ROOT/Cluster/build" >&2 || exit
    echo "$ROOT/.build/release/warren"
}

# become DIRECTORY WORD...: replaces the script by the executable. That gets the script's name as its own, so that its
# messages and hints name the scripts.
become() {
    local executable
    executable=$(controller) || exit
    exec -a "$1/${0##*/}" "$executable" "${@:2}"
}

# For the scripts that start the cluster, which also bring an outdated build up to date.
build_and_become() {
    # shellcheck disable=SC2119 # It keeps the kind of build.
    build_warren
    starts_cluster=yes become "$@"
}
