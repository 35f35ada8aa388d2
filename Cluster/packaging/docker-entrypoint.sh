#!/bin/bash
# The image's entry point. A container that was set up for RabbitMQ has its volume at /var/lib/rabbitmq. The node must
# then keep its data there, because anything else is lost when the container is replaced.
set -eu

say() { echo "warren: $*" >&2; }
has_files() { [ -n "$(find "$1" -type f -print -quit 2>/dev/null)" ]; }

# Prints the innermost volume in which RabbitMQ would keep its data.
rabbitmq_volume() {
    cut -d' ' -f5 /proc/self/mountinfo | grep -E '^/(var/lib|bitnami)/rabbitmq(/mnesia(/[^/]+@[^/]+)?)?$' |
        sort | tail -n 1
}

# The container's runtime mounts an anonymous volume, named by 64 hexadecimal digits, unless the user provides one.
has_own_volume() {
    cut -d' ' -f4,5 /proc/self/mountinfo | grep -E ' /var/lib/warren(/data)?$' | grep -qvE '/[0-9a-f]{64}[/ ]'
}

has_own_data_dir() {
    [ -n "${WARREN_DATA_DIR:-}" ] || [[ $* == *data_dir=* ]] ||
        grep -hsE '^\s*data_dir\s*=' /etc/{warren/warren,rabbitmq/rabbitmq}.conf /etc/{warren,rabbitmq}/conf.d/*.conf |
        grep -qvxF 'data_dir = /var/lib/warren/data'
}

use_volume() {
    local data=$1/warren
    if has_files /var/lib/warren; then
        if has_files "$data"; then
            say "both /var/lib/warren and $data contain data. Choose a data directory with WARREN_DATA_DIR."
            exit 1
        fi
        has_own_volume || say "warning: the data is in an anonymous volume, and not in the volume at $1." \
            "To keep it, stop the node and move /var/lib/warren/data to $data."
        return
    fi
    if ! has_files "$data" && has_own_volume; then return; fi
    if ! mkdir -p "$data" 2>/dev/null; then
        say "cannot write to the volume at $1. On the host, run: chown $(id -u):$(id -g) DIRECTORY"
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

if [ "${2:-}" = server ] && [ "${1##*/}" = warren ] && ! has_own_data_dir "$@"; then
    volume=${RABBITMQ_MNESIA_DIR:-${RABBITMQ_MNESIA_BASE:-$(rabbitmq_volume)}}
    [ -z "$volume" ] || use_volume "$volume"
fi
exec "$@"
