#!/bin/bash
# The image's entry point. A container that was set up for RabbitMQ has its volume at /var/lib/rabbitmq. The node must
# then keep its data there, because anything else is lost when the container is replaced.
set -eu

say() { echo "warren: $*" >&2; }
# Hidden files, such as a shell's history, are not data.
has_files() { [ -n "$(find -H "$1"/* -type f -print -quit 2>/dev/null)" ]; }

# Prints the innermost volume in which RabbitMQ would keep its data.
rabbitmq_volume() {
    cut -d' ' -f5 /proc/self/mountinfo | sed 's|^/bitnami$|/bitnami/rabbitmq|' |
        grep -E '^/(var/lib|bitnami)/rabbitmq(/mnesia(/[^/]+@[^/]+)?)?$' | sort | tail -n 1
}

# is_in_volume DIRECTORY: whether it is on any mount but the container's root. It does not have to exist.
is_in_volume() {
    local directory mount
    directory=$(realpath -m -- "$1")
    while read -r _ _ _ _ mount _; do
        if [[ $directory/ == "${mount//\\040/ }"/* ]]; then return 0; fi
    done </proc/self/mountinfo
    return 1
}

# The container's runtime mounts an anonymous volume, named by 64 hexadecimal digits, unless the user provides one.
has_own_volume() {
    cut -d' ' -f4,5 /proc/self/mountinfo | grep -E ' /var/lib/warren(/data)?$' | grep -qvE '/[0-9a-f]{64}[/ ]'
}

# Prints the data directory that RabbitMQ's variables or its rabbitmq-env.conf name.
rabbitmq_directory() (
    set +eu
    # shellcheck disable=SC1090 # The file belongs to the container, and RabbitMQ runs it too.
    source "${RABBITMQ_CONF_ENV_FILE:-/etc/rabbitmq/rabbitmq-env.conf}" >/dev/null 2>&1
    echo "${RABBITMQ_MNESIA_DIR:-${MNESIA_DIR:-${RABBITMQ_MNESIA_BASE:-$MNESIA_BASE}}}"
)

# RabbitMQ's image admits guest from other machines by a file that these mounts hide. A mounted warren.conf is the
# user's own decision.
hides_guest_setting() {
    local mounts
    mounts=$(cut -d' ' -f5 /proc/self/mountinfo)
    grep -qE '^/etc/rabbitmq(/conf\.d(/10-defaults\.conf)?)?$' <<<"$mounts" &&
        ! grep -qE '^/etc/warren(/warren\.conf)?$' <<<"$mounts"
}

# is_from_image LINE: whether this line of the image's configuration file is in effect.
is_from_image() { grep -qF "$1  # /etc/warren/warren.conf:" <<<"$settings"; }

# use_volume VOLUME DEFAULT_DIRECTORY
use_volume() {
    local data=$1/warren
    if has_files "$2"; then
        if has_files "$data"; then
            say "both /var/lib/warren and $data contain data. Choose a data directory with WARREN_DATA_DIR."
            exit 1
        fi
        has_own_volume || say "warning: the data is in an anonymous volume, and not in the volume at $1." \
            "To keep it, stop the node and move the contents of $2 to $data."
        return
    fi
    if ! has_files "$data" && has_own_volume; then return; fi
    # A volume that is mounted read-only is not meant for this node's data.
    if cut -d' ' -f5,6 /proc/self/mountinfo | grep -qF "$1 ro"; then return; fi
    if ! mkdir -p "$data" 2>/dev/null; then
        say "cannot write to the volume at $1. On the host, run: chown $(id -u):$(id -g) DIRECTORY." \
            "To keep the data elsewhere, set WARREN_DATA_DIR."
        exit 1
    fi
    if [ -n "$(find "$1" -maxdepth 3 -name msg_stores -print -quit 2>/dev/null)" ]; then
        say "warning: $1 contains RabbitMQ's data, which Warren neither reads nor changes." \
            "To take over its users, queues and messages, start RabbitMQ on it and run 'warren migrate'."
    fi
    export WARREN_DATA_DIR=$data
    # The node would report these as ignored.
    unset RABBITMQ_MNESIA_DIR RABBITMQ_MNESIA_BASE
}

[[ ${2:-} == server && ${1##*/} == warren ]] || exec "$@"
volume=$(rabbitmq_directory)
if [ -z "$volume" ] || ! is_in_volume "$volume"; then volume=$(rabbitmq_volume); fi
if hides_guest_setting; then export RABBITMQ_DEFAULTS_ARE_HIDDEN=true; fi
[ -n "$volume" ] || exec "$@"

if ! settings=$("$1" config check "${@:3}" 2>&1 </dev/null); then
    # The check has not seen the data in the volume, with which a node starts despite errors in RabbitMQ's settings.
    if ! has_files "$volume/warren" || [ -n "${WARREN_DATA_DIR:-}" ] ||
        [[ ${*:3} != --config[=\ ]/etc/warren/warren.conf ]] ||
        grep -RhsE '^\s*data_dir' /etc/warren /etc/rabbitmq | grep -qvx 'data_dir = /var/lib/warren/data'; then
        echo "$settings" >&2
        exit 1
    fi
    use_volume "$volume" /var/lib/warren/data
elif is_from_image 'data_dir = /var/lib/warren/data'; then
    use_volume "$volume" /var/lib/warren/data
elif ! grep -q '^data_dir = ' <<<"$settings"; then
    use_volume "$volume" /var/lib/warren
fi
exec "$@"
